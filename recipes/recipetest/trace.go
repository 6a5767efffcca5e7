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

// spanKey is the key of what Granted adds to the context of a hold.
type spanKey struct{}

// Trace returns the trace to install in a client.
func (h *Heard) Trace() *recipes.Trace {
	hold := func(what string) func(context.Context, recipes.HoldInfo) {
		return func(ctx context.Context, i recipes.HoldInfo) { h.note(ctx, what, i) }
	}
	return &recipes.Trace{
		Waiting: hold("waiting"), GaveUp: hold("gave up"), Released: hold("released"), Lost: hold("lost"),
		Granted: func(ctx context.Context, i recipes.HoldInfo) context.Context {
			h.note(ctx, "granted", i)
			return context.WithValue(ctx, spanKey{}, fmt.Sprint("span of ", i.Name))
		},
		SessionOpened: func(i recipes.SessionInfo) { h.add(fmt.Sprintf("session opened: %v", i.ID != "" && i.TTL > 0)) },
		SessionEnded:  func(i recipes.SessionInfo) { h.add(fmt.Sprintf("session ended: %v", reason(i.Err))) },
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

func (h *Heard) note(ctx context.Context, what string, i recipes.HoldInfo) {
	line := fmt.Sprintf("%s: %s %s", what, i.Kind, i.Name)
	if i.Item != "" {
		line += " " + i.Item
	}
	if i.Returned {
		line += ", returned"
	}
	if why := reason(i.Err); why != "" {
		line += ": " + why
	}
	if span, _ := ctx.Value(spanKey{}).(string); span != "" {
		line += " (" + span + ")"
	}
	h.add(line)
}

// reason is an error in a few words, which are the same on all services.
func reason(err error) string {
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

// needsTrace skips the test for a Server that was written before there were traces.
func needsTrace(t *testing.T, c *recipes.Client) {
	t.Helper()
	if c.Trace() == nil {
		t.Skip("Server.Open leaves out Options.Trace")
	}
}

func testTrace(t *testing.T, w *world) {
	var heard Heard
	c, other := w.client(t, Options{Trace: heard.Trace(), TTL: spareTTL}), w.client(t, Options{})
	needsTrace(t, c)
	require.NoError(t, c.Ping(within(t)))
	heard.Expect(t) // a ping needs no session

	hold := lock(t, mutex(t, c, "a"))
	heard.Expect(t, "waiting: mutex a", "session opened: true", "granted: mutex a")
	require.Equal(t, "span of a", hold.Context().Value(spanKey{}))
	unlock(t, hold)
	heard.Expect(t, "released: mutex a (span of a)")
	unlock(t, hold)

	taken := lock(t, mutex(t, other, "a"))
	_, err := mutex(t, c, "a").TryLock(within(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	heard.Expect(t, "waiting: mutex a", "gave up: mutex a: held")
	unlock(t, taken)

	hold = lock(t, mutex(t, c, "a"))
	require.NoError(t, other.Break(within(t), "a", w.entry(t, other, "a", 0), "it hangs"))
	heard.Expect(t, "waiting: mutex a", "granted: mutex a", "lost: mutex a: lost (span of a)")
	require.ErrorIs(t, hold.Unlock(within(t)), recipes.ErrLost)

	q, err := recipes.NewQueue[int](c, "work", nil)
	require.NoError(t, err)
	_, err = q.Put(within(t), 1, &recipes.PutOptions{ID: "one"})
	require.NoError(t, err)
	item, err := q.Take(within(t))
	require.NoError(t, err)
	require.NoError(t, item.Return(within(t), 0))
	heard.Expect(t, "waiting: queue work", "granted: queue work one", "released: queue work one, returned (span of work)")
	item, err = q.Take(within(t))
	require.NoError(t, err)
	require.NoError(t, item.Ack(within(t)))
	heard.Expect(t, "waiting: queue work", "granted: queue work one", "released: queue work one (span of work)")

	eventually(t, "a renewal", func() bool { return heard.Renewals() > 0 })
	require.Subset(t, heard.Requests(), []string{"connect", "enter", "leave", "list", "renew", "swap"})
	s, err := c.Semaphore("s", 2, nil)
	require.NoError(t, err)
	_, err = s.Acquire(within(t), 2)
	require.NoError(t, err)
	heard.Expect(t, "waiting: semaphore s", "granted: semaphore s")
	w.server.Expire(t, c.SessionID())
	eventually(t, "the loss", func() bool { return c.SessionID() == "" })
	heard.Expect(t, "lost: semaphore s: lost (span of s)", "session ended: lost")
	require.NoError(t, c.Connect(within(t)))
	require.NoError(t, c.Close())
	heard.Expect(t, "session opened: true", "session ended: ")
	require.ErrorIs(t, c.Ping(within(t)), recipes.ErrClosed)
}

// testTraceTimes has a hold end before the trace has heard that it began.
func testTraceTimes(t *testing.T, w *world) {
	const least = 20 * time.Millisecond
	told := make(chan recipes.HoldInfo, 1)
	c := w.client(t, Options{Trace: &recipes.Trace{
		Granted: func(ctx context.Context, _ recipes.HoldInfo) context.Context {
			time.Sleep(2 * least)
			return ctx
		},
		Lost: func(_ context.Context, i recipes.HoldInfo) { told <- i },
	}})
	needsTrace(t, c)
	m, err := c.Mutex("short", &recipes.MutexOptions{MaxHold: least})
	require.NoError(t, err)
	hold := lock(t, m)
	info := <-told
	require.GreaterOrEqual(t, info.Held, least)
	require.Equal(t, hold.Token(), info.Token)
	require.Equal(t, c.Owner(), info.Owner)
	require.Equal(t, c.Engine(), info.Engine)
}
