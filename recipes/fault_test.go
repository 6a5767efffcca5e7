package recipes_test

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// This file has the fixture for the tests that intercept requests in simulated time.

var errReset = errors.New("connection reset")

// quietWarnings keeps the warnings about injected faults out of the log.
var quietWarnings = &recipes.ClientOptions{Trace: &recipes.Trace{Warned: func(context.Context, error) {}}}

// A faultTest has the client under test, and another that plays its rivals and operators.
type faultTest struct {
	*testing.T
	server            *memory.Server
	store, otherStore *hookstore.Store
	client, other     *recipes.Client
}

func simulate(t *testing.T, test func(faultTest)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		store, otherStore := hookstore.New(t, server, &memory.Options{TTL: ttl}), hookstore.New(t, server, &memory.Options{TTL: ttl})
		other := otherStore.Open(t, quietWarnings) // closed last
		test(faultTest{t, server, store, otherStore, store.Open(t, quietWarnings), other})
	})
}

// within returns a context that times out after d.
func (f faultTest) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(f.Context(), d)
	f.Cleanup(cancel)
	return ctx
}

// expire ends the client's sessions without a notification.
func (f faultTest) expire() {
	for _, id := range f.store.Sessions() {
		f.server.Expire(id)
	}
}

// list returns the stored entries of a space, or of all spaces if it is empty.
func (f faultTest) list(space string) []driver.Entry {
	return noError(noError(memory.NewStore(f.server, nil)).List(context.Background(), driver.Scope{Space: space, Prefix: true}))
}

// overwrite replaces the value of each register in a space.
func (f faultTest) overwrite(space string, value []byte) {
	entries := f.list(space)
	require.NotEmpty(f, entries)
	for _, e := range entries {
		noError(noError(memory.NewStore(f.server, nil)).Swap(context.Background(), e, value))
	}
}

// removeEntry deletes an entry without a notification.
func (f faultTest) removeEntry(e driver.Entry) {
	ctx := context.Background()
	session := noError(noError(memory.NewStore(f.server, nil)).Connect(ctx))
	defer func() { _ = session.Close(ctx) }()
	_ = session.Leave(ctx, e) // its owner may have been faster
}

// removeEntries deletes the entries of the client's sessions without a notification.
func (f faultTest) removeEntries() {
	for _, e := range f.list("") {
		if slices.Contains(f.store.Sessions(), e.Session) {
			f.removeEntry(e)
		}
	}
}

// entries returns the holders and waiters of a lock once everything has settled.
func (f faultTest) entries(name string) []recipes.Entry {
	synctest.Wait()
	return noError(f.other.Explain(f.Context(), name)).Lock.Entries
}

// pauseKeepalive stops the goroutine that enforces the deadline of the next session, as a stalled scheduler could.
func (f faultTest) pauseKeepalive() {
	f.store.Done = func() <-chan struct{} {
		<-f.Context().Done()
		return nil
	}
}

// A fault is what happens to one request.
type fault struct {
	name string
	err  error                                             // what the caller may get because of it
	hook func(faultTest, hookstore.Request) hookstore.Hook // returns nil if the fault cannot happen to the request

	transient bool // a retry succeeds at once
	lasting   bool // later requests of the same kind fail too
}

// resolvesLostReplies reports whether drivers promise to find out the outcome of a request.
func resolvesLostReplies(r hookstore.Request) bool { return r.Method == "Enter" || r.Method == "Claim" }

// unlessWatch returns hook, unless the request is a watch, which drivers restart themselves.
func unlessWatch(r hookstore.Request, hook hookstore.Hook) hookstore.Hook {
	if r.Method == "Watch" {
		return nil
	}
	return hook
}

// outageTime is how long a request takes during an outage. The tests' callers give up sooner.
const outageTime = time.Minute

var faults = []fault{
	{name: "reset", err: recipes.ErrUnavailable, transient: true, hook: func(_ faultTest, r hookstore.Request) hookstore.Hook {
		return unlessWatch(r, hookstore.Fail(errReset))
	}},
	{name: "lost_reply", err: recipes.ErrUnavailable, transient: true, hook: func(_ faultTest, r hookstore.Request) hookstore.Hook {
		if resolvesLostReplies(r) {
			return nil
		}
		return unlessWatch(r, hookstore.LoseReply(errReset))
	}},
	{name: "no_reply", err: recipes.ErrUnavailable, hook: func(_ faultTest, r hookstore.Request) hookstore.Hook {
		if resolvesLostReplies(r) {
			return hookstore.Before(func() { time.Sleep(outageTime) })
		}
		return func(ctx context.Context, _ func() error) error { // until the driver gives up on the connection
			return cmp.Or(retry.Sleep(ctx, outageTime), errReset)
		}
	}},
	{name: "denied", err: recipes.ErrDenied, lasting: true, hook: func(_ faultTest, r hookstore.Request) hookstore.Hook {
		if r.Method == "Renew" || r.Method == "Close" { // no permission applies to a session
			return nil
		}
		return hookstore.Fail(driver.ErrDenied)
	}},
	{name: "expired", err: recipes.ErrLost, hook: func(f faultTest, _ hookstore.Request) hookstore.Hook { return hookstore.Before(f.expire) }},
	{name: "removed", err: recipes.ErrLost, hook: func(f faultTest, _ hookstore.Request) hookstore.Hook {
		return hookstore.Before(f.removeEntries)
	}},
}

// An injection is one run of a scenario, with a fault in one request.
type injection struct {
	faultTest
	fault
	target   hookstore.Request   // zero in the first run, which has no fault
	previous []hookstore.Request // those before target, in the first run

	seen  *[]hookstore.Request
	fired *atomic.Int32
}

// during injects the fault into the requests that f causes. The observers run before each request.
func (in injection) during(f func(), observers ...func(hookstore.Request)) {
	in.store.Intercept(func(r hookstore.Request) hookstore.Hook {
		for _, observe := range observers {
			observe(r)
		}
		if r.Method != in.target.Method || r.Space != in.target.Space || r.N < in.target.N || r.N > in.target.N && !in.lasting {
			return nil
		}
		hook := in.hook(in.faultTest, r)
		if hook != nil {
			in.fired.Add(1)
		}
		return hook
	})
	f()
	*in.seen = in.store.Requests()
	in.store.Intercept(nil)
}

// follows reports whether the target comes after a request with the given method and space.
func (in injection) follows(method, space string) bool {
	return slices.Contains(in.previous, hookstore.Request{Method: method, Space: space, N: 1})
}

// requireExplained requires err to be nil, or to match the fault or one of the others.
func (in injection) requireExplained(err error, others ...error) {
	in.Helper()
	if in.target != (hookstore.Request{}) {
		others = append(others, in.err)
	}
	require.True(in, err == nil || slices.ContainsFunc(others, func(target error) bool { return errors.Is(err, target) }),
		"got %v; want one of %v", err, others)
}

// settle sleeps until the client has had time to clean up after the fault.
func (in injection) settle() {
	if in.name == "no_reply" {
		time.Sleep(outageTime)
	}
	time.Sleep(ttl)
}

// maxRepeats limits the faults in requests of one kind, such as the renewals during a long wait.
const maxRepeats = 3

// injectEverywhere runs scenario without a fault, and then once for each request, with the fault in that request. It
// returns the number of runs in which the fault fired.
func injectEverywhere(t *testing.T, fault fault, scenario func(injection)) (injected int) {
	t.Helper()
	run := func(target hookstore.Request, previous []hookstore.Request) (seen []hookstore.Request) {
		var fired atomic.Int32
		simulate(t, func(f faultTest) {
			f.Cleanup(func() {
				if f.Failed() {
					f.Logf("fault %q in request %v, after %v", fault.name, target, previous)
				}
			})
			scenario(injection{f, fault, target, previous, &seen, &fired})
		})
		injected += min(1, int(fired.Load()))
		return seen
	}
	requests := run(hookstore.Request{}, nil)
	for i, r := range requests {
		if r.N <= maxRepeats {
			run(r, requests[:i])
		}
	}
	return injected
}

// injectEachFault has a subtest for each fault, which injects it everywhere in each of the named scenarios.
func injectEachFault(t *testing.T, scenarios map[string]func(injection)) {
	for _, fault := range faults {
		t.Run(fault.name, func(t *testing.T) {
			t.Parallel()
			injected := 0
			for name, scenario := range scenarios {
				injected += injectEverywhere(t, fault, func(in injection) {
					in.Cleanup(func() {
						if in.Failed() {
							in.Log("scenario:", name)
						}
					})
					scenario(in)
				})
			}
			require.Positive(t, injected)
		})
	}
}

// interleave runs scenario once for each of its requests, and lets rival act before the request arrives. It then does the same
// before each reply arrives. The scenario passes its action and its rival to race, which returns when both have finished.
func interleave(t *testing.T, scenario func(f faultTest, race func(action, rival func()))) {
	t.Helper()
	for name, when := range map[string]func(func()) hookstore.Hook{"before": hookstore.Before, "after": hookstore.After} {
		require.Positive(t, injectEverywhere(t, fault{name: name}, func(in injection) {
			scenario(in.faultTest, func(action, rival func()) {
				var rivals sync.WaitGroup
				in.hook = func(_ faultTest, r hookstore.Request) hookstore.Hook {
					return unlessWatch(r, when(func() {
						rivals.Add(1)
						defer rivals.Done()
						rival()
					}))
				}
				in.during(action)
				synctest.Wait()
				rivals.Wait()
			})
		}))
	}
}
