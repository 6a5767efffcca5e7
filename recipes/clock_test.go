package recipes_test

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/wallclock"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// clockEnv is set in the process whose wall clock the test sets.
const clockEnv = "RECIPES_TEST_CLOCK"

const patience = testwait.Patience

// TestClockIsSet sets the wall clock while locks are held, in a process of its own. An hour
// forward, as if the machine had been suspended, it has the service asked: the hold goes on, or
// ends before its deadline if there is no answer. An hour back, it keeps no hold beyond its
// deadline.
func TestClockIsSet(t *testing.T) {
	if os.Getenv(clockEnv) == "" {
		if !wallclock.Supported() {
			t.Skip(wallclock.ErrUnsupported)
		}
		cmd := exec.Command(os.Args[0], "-test.run=^TestClockIsSet$")
		cmd.Env = append(os.Environ(), clockEnv+"=1")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	clock, err := wallclock.Take()
	require.NoError(t, err)
	t.Run("pause", func(t *testing.T) { testPauseForward(t, clock) })
	sessions, leases := memory.NewServer(), &memory.LeaseServer{}
	for name, connect := range map[string]openFunc{
		"session": func(t *testing.T, ttl time.Duration, link *memory.Link) mutexes {
			c := open(t, sessions, &memory.Options{TTL: ttl, Link: link})
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			return func(name string) (locker, error) { return c.Mutex(name, nil) }
		},
		"lease": func(t *testing.T, ttl time.Duration, link *memory.Link) mutexes {
			c, err := memory.OpenLeases(leases, &memory.LeaseOptions{
				Link: link, Lease: recipes.LeaseOptions{TTL: ttl, Poll: 10 * time.Millisecond},
			})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			return func(name string) (locker, error) { return c.Mutex(name, nil) }
		},
	} {
		if name == "session" {
			t.Run("retained", func(t *testing.T) { testRetainedForward(t, clock, sessions) })
		}
		t.Run(name, func(t *testing.T) {
			t.Run("forward", func(t *testing.T) { testSetForward(t, clock, connect) })
			t.Run("forward in silence", func(t *testing.T) { testForwardInSilence(t, clock, connect) })
			t.Run("back", func(t *testing.T) { testSetBack(t, clock, connect) })
		})
	}
}

type (
	locker   = recipes.Locker[*recipes.Hold]
	mutexes  func(name string) (locker, error)
	openFunc func(t *testing.T, ttl time.Duration, link *memory.Link) mutexes
)

func (m mutexes) lock(t *testing.T, name string) *recipes.Hold {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	l, err := m(name)
	require.NoError(t, err)
	h, err := l.Lock(ctx)
	require.NoError(t, err)
	return h
}

func requireExpired(t *testing.T, h *recipes.Hold) {
	t.Helper()
	var lost *recipes.LostError
	require.ErrorAs(t, context.Cause(h.Context()), &lost)
	require.Equal(t, recipes.LostExpired, lost.Reason)
}

func testSetForward(t *testing.T, clock *wallclock.Clock, connect openFunc) {
	h := connect(t, patience, &memory.Link{}).lock(t, "forward")
	first := h.Deadline()
	clock.Shift(time.Hour)
	defer clock.Shift(0)
	start := time.Now()
	testwait.Eventually(t, "a renewal", func() bool { return h.Deadline().After(first) || h.Context().Err() != nil })
	require.NoError(t, context.Cause(h.Context()))
	require.Less(t, time.Since(start), patience/4, "it was asked for at once")
	require.NoError(t, h.Unlock(context.Background()))
}

// testRetainedForward locks a lock again that was retained, when the machine may have been suspended
// since: only the service knows whether it is another's now.
func testRetainedForward(t *testing.T, clock *wallclock.Clock, server *memory.Server) {
	link := &memory.Link{}
	c := open(t, server, &memory.Options{TTL: patience, Link: link})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	t.Cleanup(link.Resume)
	m, err := c.Mutex("retained", &recipes.MutexOptions{Retain: time.Hour})
	require.NoError(t, err)
	for i, again := range []func(context.Context) (*recipes.Hold, error){m.Lock, m.TryLock} {
		locktest.Unlock(t, locktest.Lock(t, m.Lock))
		link.StallBoth()
		clock.Shift(time.Duration(i+1) * time.Hour) // further than a renewal of the last round may have seen
		ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
		_, err := again(ctx)
		cancel()
		clock.Shift(0)
		link.Resume()
		require.ErrorIs(t, err, context.DeadlineExceeded)
	}
}

func testForwardInSilence(t *testing.T, clock *wallclock.Clock, connect openFunc) {
	link := &memory.Link{}
	h := connect(t, patience/4, link).lock(t, "silence")
	t.Cleanup(link.Resume) // before the clients are closed
	link.StallReplies()
	clock.Shift(time.Hour)
	defer clock.Shift(0)
	testwait.Await(t, h.Context().Done(), "the hold to end")
	requireExpired(t, h)
	require.Positive(t, time.Until(h.Deadline()), "of the monotonic clock")
}

func testSetBack(t *testing.T, clock *wallclock.Clock, connect openFunc) {
	const ttl = 4 * time.Second
	link := &memory.Link{}
	h, other := connect(t, ttl, link).lock(t, "back"), connect(t, ttl, &memory.Link{})
	t.Cleanup(link.Resume) // before the clients are closed
	lost := make(chan time.Time, 1)
	context.AfterFunc(h.Context(), func() { lost <- time.Now() })
	link.StallReplies() // no renewal proves anything
	clock.Shift(-time.Hour)
	defer clock.Shift(0)
	next := other.lock(t, "back")
	granted := time.Now()
	select {
	case at := <-lost:
		require.True(t, at.Before(granted), "lost %v after the next grant", at.Sub(granted))
	default:
		t.Fatal("the former holder does not know")
	}
	requireExpired(t, h)
	require.NoError(t, next.Unlock(context.Background()))
}

// testPauseForward pauses a queue for an hour, and sets the clock of a worker that has taken items before: it
// waits all the same.
func testPauseForward(t *testing.T, clock *wallclock.Clock) {
	ctx := context.Background()
	c := open(t, memory.NewServer(), &memory.Options{TTL: patience})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	q, err := recipes.NewQueue[int](c, "work", nil)
	require.NoError(t, err)
	take := func(patience time.Duration) error {
		_, err := q.Put(ctx, 1, nil)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		item, err := q.Take(ctx)
		if err == nil {
			err = item.Ack(ctx)
		}
		return err
	}
	require.NoError(t, take(patience))
	require.NoError(t, q.Pause(ctx, &recipes.PauseOptions{For: time.Hour}))
	testwait.Eventually(t, "the pause to be heeded", func() bool { return take(50*time.Millisecond) != nil })
	clock.Shift(2 * time.Hour)
	defer clock.Shift(0)
	require.ErrorIs(t, take(50*time.Millisecond), context.DeadlineExceeded)
	require.NoError(t, q.Resume(ctx))
	require.NoError(t, take(patience))
}
