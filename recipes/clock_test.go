package recipes_test

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/wallclock"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// clockEnv is set in the child process whose wall clock the test changes.
const clockEnv = "RECIPES_TEST_CLOCK"

const testTimeout = testwait.Timeout

// TestWallClockJumps changes the wall clock while locks are held, in a child process. A forward jump looks like a
// suspended machine and triggers an immediate renewal: the hold survives if the store replies, and is lost early if
// not. A backward jump must not extend a hold past its deadline.
func TestWallClockJumps(t *testing.T) {
	tier.RealTime(t)
	if os.Getenv(clockEnv) == "" {
		if !wallclock.Supported() {
			t.Skip(wallclock.ErrUnsupported)
		}
		cmd := exec.Command(os.Args[0], "-test.run=^TestWallClockJumps$")
		cmd.Env = append(os.Environ(), clockEnv+"=1")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	clock, err := wallclock.Patch()
	require.NoError(t, err)
	t.Run("pause", func(t *testing.T) { testForwardJumpKeepsPause(t, clock) })
	t.Run("freeze", func(t *testing.T) { testJumpsDiscardFreezes(t, clock) })
	sessions, leases := memory.NewServer(), &memory.LeaseServer{}
	for name, connect := range map[string]openFunc{
		"session": func(t *testing.T, ttl time.Duration, link *memory.Link) mutexFactory {
			c := open(t, sessions, &memory.Options{TTL: ttl, Link: link})
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			return func(name string) (locker, error) { return c.Mutex(name, nil) }
		},
		"lease": func(t *testing.T, ttl time.Duration, link *memory.Link) mutexFactory {
			c, err := memory.OpenLeases(leases, &memory.LeaseOptions{
				Link: link, Lease: recipes.LeaseOptions{TTL: ttl, Poll: 10 * time.Millisecond},
			})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			return func(name string) (locker, error) { return c.Mutex(name, nil) }
		},
	} {
		if name == "session" {
			t.Run("retained", func(t *testing.T) { testForwardJumpDiscardsRetainedLock(t, clock, sessions) })
		}
		t.Run(name, func(t *testing.T) {
			t.Run("forward", func(t *testing.T) { testForwardJumpRenews(t, clock, connect) })
			t.Run("forward without replies", func(t *testing.T) { testForwardJumpWithoutReplies(t, clock, connect) })
			t.Run("back", func(t *testing.T) { testBackwardJumpKeepsDeadline(t, clock, connect) })
		})
	}
}

type (
	locker       = recipes.Locker[*recipes.Hold]
	mutexFactory func(name string) (locker, error)
	openFunc     func(t *testing.T, ttl time.Duration, link *memory.Link) mutexFactory
)

func (m mutexFactory) lock(t *testing.T, name string) *recipes.Hold {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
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

func testForwardJumpRenews(t *testing.T, clock *wallclock.Clock, connect openFunc) {
	h := connect(t, testTimeout, &memory.Link{}).lock(t, "forward")
	first := h.Deadline()
	clock.Shift(time.Hour)
	defer clock.Shift(0)
	testwait.Eventually(t, "a renewal", func() bool { return h.Deadline().After(first) || h.Context().Err() != nil })
	require.NoError(t, context.Cause(h.Context()))
	// The deadlines are as far apart as the requests. The bound is in real time, because synctest cannot shift the wall
	// clock alone. The jump is detected within TTL/16, which leaves 11 s until the regular renewal.
	require.Less(t, h.Deadline().Sub(first), testTimeout/4, "the renewal should be sent ahead of schedule")
	require.NoError(t, h.Unlock(context.Background()))
}

// testForwardJumpDiscardsRetainedLock checks that a retained lock is not reacquired locally after a possible
// suspension, because another owner may have acquired it since.
func testForwardJumpDiscardsRetainedLock(t *testing.T, clock *wallclock.Clock, server *memory.Server) {
	clock.Shift(0)
	defer clock.Shift(0)
	c := open(t, server, &memory.Options{TTL: quiet.TTL})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	m := newMutex(t, c, "retained", &recipes.MutexOptions{Retain: time.Hour})
	cycle := func(lock func(context.Context) (*recipes.Hold, error)) (entry string, renewed bool) {
		h := locktest.Lock(t, lock)
		defer locktest.Unlock(t, h)
		entries := noError(c.Inspect(t.Context(), "retained")).Entries
		return entries[len(entries)-1].ID, h.Deadline().Round(0).After(time.Now())
	}
	retained, _ := cycle(m.Lock)
	reused, _ := cycle(m.Lock)
	require.Equal(t, retained, reused)
	for i, relock := range []func(context.Context) (*recipes.Hold, error){m.Lock, m.TryLock} {
		retained, _ = cycle(m.Lock)
		clock.Shift(time.Duration(i+1) * time.Hour)
		entry, renewed := cycle(relock)
		require.True(t, entry != retained || renewed, "the lock was reused past its deadline")
	}
}

func testForwardJumpWithoutReplies(t *testing.T, clock *wallclock.Clock, connect openFunc) {
	link := &memory.Link{}
	h := connect(t, testTimeout/4, link).lock(t, "silence")
	t.Cleanup(link.Resume) // before the clients are closed
	link.StallReplies()
	clock.Shift(time.Hour)
	defer clock.Shift(0)
	testwait.Await(t, h.Context().Done(), "the hold to end")
	requireExpired(t, h)
	// This bound is in real time, as in testForwardJumpRenews. The hold should end 10 s before its deadline.
	require.Positive(t, time.Until(h.Deadline()), "the monotonic deadline should not have passed")
}

func testBackwardJumpKeepsDeadline(t *testing.T, clock *wallclock.Clock, connect openFunc) {
	const ttl = 4 * time.Second
	link := &memory.Link{}
	h, other := connect(t, ttl, link).lock(t, "back"), connect(t, ttl, &memory.Link{})
	t.Cleanup(link.Resume) // before the clients are closed
	lost := make(chan time.Time, 1)
	context.AfterFunc(h.Context(), func() { lost <- time.Now() })
	link.StallReplies() // no renewal is confirmed
	clock.Shift(-time.Hour)
	defer clock.Shift(0)
	next := other.lock(t, "back")
	granted := time.Now()
	select {
	case at := <-lost:
		require.True(t, at.Before(granted), "lost %v after the next grant", at.Sub(granted))
	default:
		t.Fatal("the former holder's context was not canceled before the next grant")
	}
	requireExpired(t, h)
	require.NoError(t, next.Unlock(context.Background()))
}

// testForwardJumpKeepsPause checks that a worker that saw a pause start keeps waiting when its clock jumps past the
// end of the pause.
func testForwardJumpKeepsPause(t *testing.T, clock *wallclock.Clock) {
	ctx := context.Background()
	c := open(t, memory.NewServer(), &memory.Options{TTL: testTimeout})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	q, err := recipes.NewQueue[int](c, "work", nil)
	require.NoError(t, err)
	take := func(timeout time.Duration) error {
		_, err := q.Put(ctx, 1, nil)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		item, err := q.Take(ctx)
		if err == nil {
			err = item.Ack(ctx)
		}
		return err
	}
	require.NoError(t, take(testTimeout))
	require.NoError(t, q.Pause(ctx, &recipes.PauseOptions{For: time.Hour}))
	testwait.Eventually(t, "the pause to take effect", func() bool { return take(50*time.Millisecond) != nil })
	clock.Shift(2 * time.Hour)
	defer clock.Shift(0)
	require.ErrorIs(t, take(50*time.Millisecond), context.DeadlineExceeded)
	require.NoError(t, q.Resume(ctx))
	require.NoError(t, take(testTimeout))
}

// testJumpsDiscardFreezes checks that a client reads the freezes again after a possible suspension, during which a
// freeze may have taken effect.
func testJumpsDiscardFreezes(t *testing.T, clock *wallclock.Clock) {
	store := hookstore.New(t, memory.NewServer(), &memory.Options{TTL: time.Hour})
	c := store.Open(t, nil)
	lock(t, c, "before")
	clock.Shift(time.Minute)
	defer clock.Shift(0)
	lock(t, c, "after")
	require.Equal(t, 2, store.Sent("List", driver.SpaceFreeze))

	clock.Shift(-time.Hour) // a backward jump must not keep the read valid
	testwait.Eventually(t, "another read", func() bool {
		locktest.Unlock(t, lock(t, c, "back"))
		return store.Sent("List", driver.SpaceFreeze) > 2
	})
}
