// Package roundtrips counts the sequential round trips and the commits of common operations on a real server.
//
// All traffic passes through a link with a known latency, so an operation that takes less than n+1 times that latency has at
// most n sequential round trips. A slow machine can only raise the count, so a test that fails is repeated with a higher latency.
package roundtrips

import (
	"context"
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/overlap"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

const (
	minLatency, maxLatency = 40 * time.Millisecond, 640 * time.Millisecond
	// longWait outlasts a client's cache of the freezes, and every optimization for continuous contention.
	longWait = 4100 * time.Millisecond
)

// A Server is a running backend that no other test uses.
type Server struct {
	Addr    string
	Dial    func(ctx context.Context, addr string) (*recipes.Client, error)
	Commits func(t testing.TB) int // so far
}

// A Cost is an upper bound for one operation.
type Cost struct{ RoundTrips, Commits int }

// Costs has a Cost for each operation. A handoff counts from the request that releases the lock.
type Costs struct {
	Handoff       Cost // after a long wait
	ReaderHandoff Cost // from a writer, after a long wait
	PermitHandoff Cost // of a semaphore's permit, after a long wait
	Resign        Cost // until the only other candidate has been elected, after a long term
	ResignToMany  Cost // the same with more candidates
	NewName       Cost // Lock and Unlock, by a client that keeps using new names
	SameName      Cost // Lock and Unlock, by a client that also uses new names
	TryLock       Cost // TryLock and Unlock of a new name
	Process       Cost // Dial, Lock, Unlock and Close, of a name that was in use recently
	NewKey        Cost // Once.Do, with the first key whose hash starts with a particular byte
	SimilarKey    Cost // Once.Do, with a later such key
	RecordedKey   Cost // Once.Do
}

// Run tests each operation. It needs a real-time test.
func Run(t *testing.T, server Server, want Costs) {
	for _, c := range []struct {
		name    string
		want    Cost
		prepare func(*fixture) (operation func())
	}{
		{"Handoff", want.Handoff, handoff},
		{"ReaderHandoff", want.ReaderHandoff, readerHandoff},
		{"PermitHandoff", want.PermitHandoff, permitHandoff},
		{"Resign", want.Resign, func(f *fixture) func() { return resign(f, 1) }},
		{"ResignToMany", want.ResignToMany, func(f *fixture) func() { return resign(f, 3) }},
		{"NewName", want.NewName, func(f *fixture) func() { return cycle(f, "new", (*recipes.Mutex).Lock) }},
		{"SameName", want.SameName, func(f *fixture) func() { return cycle(f, "0", (*recipes.Mutex).Lock) }},
		{"TryLock", want.TryLock, func(f *fixture) func() { return cycle(f, "new", (*recipes.Mutex).TryLock) }},
		{"Process", want.Process, process},
		{"NewKey", want.NewKey, func(f *fixture) func() { return once(f, "new") }},
		{"SimilarKey", want.SimilarKey, func(f *fixture) func() { return once(f, similarKey("0")) }},
		{"RecordedKey", want.RecordedKey, func(f *fixture) func() { return once(f, "0") }},
	} {
		t.Run(c.name, func(t *testing.T) {
			var got Cost
			for latency := minLatency; latency <= maxLatency; latency *= 2 {
				if got = measure(t, server, latency, c.prepare); got.RoundTrips <= c.want.RoundTrips && got.Commits <= c.want.Commits {
					break
				}
			}
			t.Logf("%d round trips, %d commits", got.RoundTrips, got.Commits)
			require.LessOrEqual(t, got.RoundTrips, c.want.RoundTrips, "round trips")
			require.LessOrEqual(t, got.Commits, c.want.Commits, "commits")
		})
	}
}

// A fixture is one measurement. Its clients share a link.
type fixture struct {
	t       *testing.T
	ctx     context.Context
	server  Server
	link    *faultlink.Link
	name    string
	clients []*recipes.Client
}

func measure(t *testing.T, server Server, latency time.Duration, prepare func(*fixture) func()) Cost {
	link, err := faultlink.New(server.Addr)
	require.NoError(t, err)
	defer link.Close()
	f := &fixture{t: t, ctx: testwait.Context(t), server: server, link: link, name: fmt.Sprint(t.Name(), "/", latency)}
	defer func() {
		link.Delay(0, 0)
		for _, c := range f.clients {
			require.NoError(t, c.Close())
		}
	}()
	operation := prepare(f)
	link.Delay(latency/2, 0)
	commits, start := server.Commits(t), time.Now()
	operation()
	return Cost{int(time.Since(start) / latency), server.Commits(t) - commits}
}

func (f *fixture) dial(ctx context.Context) *recipes.Client {
	c, err := f.server.Dial(ctx, f.link.Addr())
	require.NoError(f.t, err)
	f.clients = append(f.clients, c)
	return c
}

func (f *fixture) mutex(c *recipes.Client, name string) *recipes.Mutex {
	m, err := c.Mutex(name, nil)
	require.NoError(f.t, err)
	return m
}

// awaitWaiters waits until the fixture's lock has n waiters.
func (f *fixture) awaitWaiters(n int) {
	testwait.Eventually(f.t, "the waiters", func() bool {
		lock, err := f.clients[0].Inspect(f.ctx, f.name)
		return err == nil && len(lock.Waiters()) == n
	})
}

// handOver returns an operation that lasts from the start of release until next is done, after a long wait.
func (f *fixture) handOver(release func(context.Context) error, next <-chan struct{}) func() {
	time.Sleep(longWait)
	return func() {
		require.NoError(f.t, release(f.ctx))
		testwait.Await(f.t, next, "the handoff")
	}
}

func handoff(f *fixture) func() {
	return passLock(f, f.mutex(f.dial(f.ctx), f.name).Lock, f.mutex(f.dial(f.ctx), f.name).Lock)
}

func readerHandoff(f *fixture) func() {
	m, err := f.dial(f.ctx).RWMutex(f.name, nil)
	require.NoError(f.t, err)
	return passLock(f, f.mutex(f.dial(f.ctx), f.name).Lock, m.RLock)
}

func permitHandoff(f *fixture) func() {
	semaphore := func() *recipes.Semaphore {
		s, err := f.dial(f.ctx).Semaphore(f.name, 1, nil)
		require.NoError(f.t, err)
		return s
	}
	return passLock(f, semaphore().Lock, semaphore().Lock)
}

func passLock(f *fixture, from, to func(context.Context) (*recipes.Hold, error)) func() {
	hold := locktest.Lock(f.t, from)
	next := locktest.Async(f.ctx, to)
	f.awaitWaiters(1)
	operation := f.handOver(hold.Unlock, next.Done())
	return func() {
		operation()
		next.Granted(f.t)
	}
}

func resign(f *fixture, candidates int) func() {
	campaign := func() *locktest.Attempt[*election.Lead] {
		e, err := election.New(f.dial(f.ctx), f.name, nil)
		require.NoError(f.t, err)
		return locktest.Async(f.ctx, func(ctx context.Context) (*election.Lead, error) { return e.Campaign(ctx, "value") })
	}
	lead := campaign().Granted(f.t)
	next := campaign()
	for n := 1; n <= candidates; n++ {
		f.awaitWaiters(n)
		if n < candidates {
			campaign()
		}
	}
	operation := f.handOver(lead.Resign, next.Done())
	return func() {
		operation()
		next.Granted(f.t)
	}
}

func cycle(f *fixture, suffix string, lock func(*recipes.Mutex, context.Context) (*recipes.Hold, error)) func() {
	c := f.dial(f.ctx)
	run := func(name string) {
		hold, err := lock(f.mutex(c, name), f.ctx)
		require.NoError(f.t, err)
		locktest.Unlock(f.t, hold)
	}
	for i := range 3 {
		run(fmt.Sprint(f.name, "/", i))
	}
	return func() { run(f.name + "/" + suffix) }
}

func process(f *fixture) func() {
	run := func() {
		c := f.dial(overlap.With(f.ctx, overlap.Hints{Locks: true}))
		locktest.Unlock(f.t, locktest.Lock(f.t, f.mutex(c, f.name).Lock))
		require.NoError(f.t, c.Close())
	}
	run()
	return run
}

func once(f *fixture, key string) func() {
	open := func(c *recipes.Client) (run func(key string)) {
		o, err := recipes.NewOnce[string](c, f.name, &recipes.OnceOptions{Retention: 24 * time.Hour})
		require.NoError(f.t, err)
		return func(key string) {
			result, err := o.Do(f.ctx, key, func(context.Context, *recipes.Hold) (string, error) { return key, nil })
			require.NoError(f.t, err)
			require.Equal(f.t, key, result)
		}
	}
	first := f.dial(f.ctx)
	open(first)("0")
	require.NoError(f.t, first.Close()) // waits for the first sweep, whose commit would otherwise be counted
	run := open(f.dial(f.ctx))
	for i := range 3 {
		run(fmt.Sprint(i + 1))
	}
	return func() { run(key) }
}

// similarKey returns another key whose hash starts with the same byte.
func similarKey(key string) string {
	for i := 0; ; i++ {
		if other := fmt.Sprint(key, "-", i); sha256.Sum256([]byte(other))[0] == sha256.Sum256([]byte(key))[0] {
			return other
		}
	}
}
