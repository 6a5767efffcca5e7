package recipetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// Heard records the events that a client reports to its trace: a line for each hold and session event, and
// the kinds of requests. It is safe for concurrent use.
type Heard struct {
	mu       sync.Mutex
	lines    []string
	requests map[string]int
	renewals int
}

// spanKey is the context key of the value that the Granted hook adds to a hold's context.
type spanKey struct{}

// Trace returns the trace to install in a client.
func (h *Heard) Trace() *recipes.Trace {
	hold := func(what string) func(context.Context, recipes.HoldInfo) {
		return func(ctx context.Context, i recipes.HoldInfo) { h.addHold(ctx, what, i) }
	}
	return &recipes.Trace{
		Waiting: hold("waiting"), GaveUp: hold("gave up"), Released: hold("released"), Lost: hold("lost"),
		Granted: func(ctx context.Context, i recipes.HoldInfo) context.Context {
			h.addHold(ctx, "granted", i)
			return context.WithValue(ctx, spanKey{}, fmt.Sprint("span of ", i.Name))
		},
		SessionOpened: func(i recipes.SessionInfo) { h.add(fmt.Sprintf("session opened: %v", i.ID != "" && i.TTL > 0)) },
		SessionEnded:  func(i recipes.SessionInfo) { h.add(fmt.Sprintf("session ended: %v", errorSummary(i.Err))) },
		SessionRenewed: func(recipes.SessionInfo) {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.renewals++
		},
		Requested: func(_ context.Context, i recipes.RequestInfo) {
			h.mu.Lock()
			defer h.mu.Unlock()
			if h.requests == nil {
				h.requests = map[string]int{}
			}
			h.requests[i.Op]++
		},
	}
}

func (h *Heard) addHold(ctx context.Context, what string, i recipes.HoldInfo) {
	line := fmt.Sprintf("%s: %s %s", what, i.Kind, i.Name)
	if i.Item != "" {
		line += " " + i.Item
	}
	if i.Returned {
		line += ", returned"
	}
	if why := errorSummary(i.Err); why != "" {
		line += ": " + why
	}
	if span, _ := ctx.Value(spanKey{}).(string); span != "" {
		line += " (" + span + ")"
	}
	h.add(line)
}

// errorSummary returns a short description of err that does not depend on the store.
func errorSummary(err error) string {
	var lost *recipes.LostError
	switch {
	case err == nil:
		return ""
	case errors.As(err, &lost):
		return "lost"
	case errors.Is(err, recipes.ErrHeld):
		return "held"
	}
	return err.Error()
}

func (h *Heard) add(line string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lines = append(h.lines, line)
}

// Expect waits until len(lines) events have been recorded since the last call, and requires them to equal
// lines.
func (h *Heard) Expect(t testing.TB, lines ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d more events", len(lines)), func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return len(h.lines) >= len(lines)
	})
	h.mu.Lock()
	defer h.mu.Unlock()
	require.Equal(t, lines, h.lines)
	h.lines = nil
}

// Requests returns the kinds of requests made so far, in alphabetical order.
func (h *Heard) Requests() (ops []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for op := range h.requests {
		ops = append(ops, op)
	}
	slices.Sort(ops)
	return ops
}

// Renewals returns the number of renewals reported so far.
func (h *Heard) Renewals() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.renewals
}

// skipWithoutTrace skips the test if the Server ignores Options.Trace.
func skipWithoutTrace(t *testing.T, c *recipes.Client) {
	t.Helper()
	if c.Trace() == nil {
		t.Skip("Server.Open ignores Options.Trace")
	}
}

func testTrace(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	var events Heard
	c, other := env.client(t, Options{Trace: events.Trace(), TTL: mediumTTL}), env.client(t, Options{})
	skipWithoutTrace(t, c)
	require.NoError(t, c.Ping(testContext(t)))
	events.Expect(t) // a ping needs no session

	hold := lock(t, mutex(t, c, "a"))
	events.Expect(t, "waiting: mutex a", "session opened: true", "granted: mutex a")
	require.Equal(t, "span of a", hold.Context().Value(spanKey{}))
	unlock(t, hold)
	events.Expect(t, "released: mutex a (span of a)")
	unlock(t, hold)

	taken := lock(t, mutex(t, other, "a"))
	_, err := mutex(t, c, "a").TryLock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	events.Expect(t, "waiting: mutex a", "gave up: mutex a: held")
	unlock(t, taken)

	hold = lock(t, mutex(t, c, "a"))
	require.NoError(t, other.Break(testContext(t), "a", env.entry(t, other, "a", 0), "it hangs"))
	events.Expect(t, "waiting: mutex a", "granted: mutex a", "lost: mutex a: lost (span of a)")
	require.ErrorIs(t, hold.Unlock(testContext(t)), recipes.ErrLost)

	q := workQueue[int](t, c, nil)
	put(t, q, 1, &recipes.PutOptions{ID: "one"})
	item := take(t, q)
	require.NoError(t, item.Return(testContext(t), 0))
	events.Expect(t, "waiting: queue work", "granted: queue work one", "released: queue work one, returned (span of work)")
	ack(t, take(t, q))
	events.Expect(t, "waiting: queue work", "granted: queue work one", "released: queue work one (span of work)")

	eventually(t, "a renewal", func() bool { return events.Renewals() > 0 })
	require.Subset(t, events.Requests(), []string{"connect", "enter", "leave", "list", "renew", "swap"})
	acquire(t, semaphore(t, c, "s", 2), 2)
	events.Expect(t, "waiting: semaphore s", "granted: semaphore s")
	env.server.Expire(t, c.SessionID())
	eventually(t, "the loss", func() bool { return c.SessionID() == "" })
	events.Expect(t, "lost: semaphore s: lost (span of s)", "session ended: lost")
	require.NoError(t, c.Connect(testContext(t)))
	require.NoError(t, c.Close())
	events.Expect(t, "session opened: true", "session ended: ")
	require.ErrorIs(t, c.Ping(testContext(t)), recipes.ErrClosed)
}

// testTraceTimes checks the Lost event of a hold that ends before the Granted hook has returned.
func testTraceTimes(t *testing.T, env *testEnv) {
	const maxHold = 20 * time.Millisecond
	reported := make(chan recipes.HoldInfo, 1)
	c := env.client(t, Options{Trace: &recipes.Trace{
		Granted: func(ctx context.Context, _ recipes.HoldInfo) context.Context {
			time.Sleep(2 * maxHold)
			return ctx
		},
		Lost: func(_ context.Context, i recipes.HoldInfo) { reported <- i },
	}})
	skipWithoutTrace(t, c)
	hold := lock(t, mutexWith(t, c, "short", &recipes.MutexOptions{MaxHold: maxHold}))
	info := <-reported
	require.GreaterOrEqual(t, info.Held, maxHold)
	require.Equal(t, hold.Token(), info.Token)
	require.Equal(t, c.Owner(), info.Owner)
	require.Equal(t, c.Engine(), info.Engine)
}
