package leasetest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// testRenewalKeeps holds a lock for longer than its TTL.
func testRenewalKeeps(t *testing.T, w *world) {
	testwait.Keep(t, shortTTL, func(ttl time.Duration) bool {
		h := lock(t, w.mutex(t, w.client(t, Options{TTL: ttl}), "kept"))
		waiter := lockAside(testwait.Within(t), w.mutex(t, w.client(t, Options{Poll: 50 * time.Millisecond}), "kept"))
		kept := false
		select {
		case <-h.Context().Done():
		case <-waiter.Done():
			require.Error(t, h.Context().Err(), "two holders")
		case <-time.After(5 * ttl / 4):
			kept = unlocked(t, h)
		}
		require.NoError(t, waiter.Wait(t).Err)
		unlock(t, waiter.Hold)
		return kept
	})
}

// testBroken breaks a hold, and has another take the lock: the renewal is refused.
func testBroken(t *testing.T, w *world) {
	testwait.Keep(t, shortTTL, func(ttl time.Duration) (refused bool) {
		c, other := w.client(t, Options{TTL: ttl}), w.client(t, Options{})
		h := lock(t, w.mutex(t, c, "broken"))
		entry := w.object(t, other, "broken").Entries[0]
		require.NoError(t, other.Break(testwait.Within(t), w.prefix+"broken", entry))
		next := lock(t, w.mutex(t, other, "broken"))
		testwait.Await(t, h.Context().Done(), "the former holder to hear of it")
		var lost *recipes.LostError
		require.ErrorAs(t, context.Cause(h.Context()), &lost)
		require.ErrorIs(t, h.Unlock(testwait.Within(t)), recipes.ErrLost)
		require.NoError(t, next.Context().Err())
		require.Equal(t, next.SessionID(), w.object(t, other, "broken").Entries[0].ID)
		unlock(t, next)
		return lost.Reason == recipes.LostUnknown // or else it has expired before it was renewed
	})
}

// testBreakTouchesNoOther breaks a lock as it was seen a holder ago.
func testBreakTouchesNoOther(t *testing.T, w *world) {
	c := w.client(t, Options{})
	m := w.mutex(t, c, "stale")
	h := lock(t, m)
	entry := w.object(t, c, "stale").Entries[0]
	unlock(t, h)
	testwait.Eventually(t, "the release to reach all nodes of a Redlock", func() bool {
		return errors.Is(c.Break(testwait.Within(t), w.prefix+"stale", entry), recipes.ErrConflict)
	})
	h = lock(t, m)
	require.ErrorIs(t, c.Break(testwait.Within(t), w.prefix+"stale", entry), recipes.ErrConflict)
	require.Len(t, w.object(t, c, "stale").Entries, 1)
	unlock(t, h)
}

// testLossComesFirst cuts a holder off: it knows that it lost the lock before another
// gets it.
func testLossComesFirst(t *testing.T, w *world) {
	for name, stall := range map[string]func(Link){
		"requests": Link.StallRequests, "replies": Link.StallReplies, "both": Link.StallBoth,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			link := w.link(t)
			h := lock(t, w.mutex(t, w.client(t, Options{TTL: shortTTL, Link: link}), name))
			other := w.client(t, Options{Poll: 20 * time.Millisecond})
			m, ctx := w.mutex(t, other, name), testwait.Within(t)
			waiter := lockAside(ctx, m)
			stall(link)
			lost := testwait.Lost(h.Context(), h.Deadline)
			require.ErrorIs(t, context.Cause(h.Context()), recipes.ErrLost)
			require.NoError(t, waiter.Wait(t).Err)
			require.True(t, waiter.At.After(lost), "another had the lock before")
			unlock(t, waiter.Hold)
			link.Resume()
		})
	}
}

// testTryLockAfterDeath has clients try once each, as those that cron starts do: one gets the lock of a
// holder that is not heard of any more.
func testTryLockAfterDeath(t *testing.T, w *world) {
	link := w.link(t)
	dead := lock(t, w.mutex(t, w.client(t, Options{TTL: shortTTL, Link: link}), "dead"))
	link.StallBoth()
	testwait.Await(t, dead.Context().Done(), "the loss")
	testwait.Eventually(t, "a new client to get the lock", func() bool {
		c := w.server.Open(t, Options{TTL: calmTTL})
		defer func() { require.NoError(t, c.Close()) }()
		_, err := tryLock(t, w.mutex(t, c, "dead"))
		return err == nil
	})
}

// testShortStall stalls a holder for less than its TTL, and a renewal with it.
func testShortStall(t *testing.T, w *world) {
	testwait.Keep(t, 2*shortTTL, func(ttl time.Duration) bool {
		link := w.link(t)
		h := lock(t, w.mutex(t, w.client(t, Options{TTL: ttl, Link: link}), "stalled"))
		before := h.Deadline()
		link.StallBoth()
		select {
		case <-h.Context().Done():
		case <-time.After(3 * ttl / 8): // a renewal was due after a quarter
		}
		link.Resume()
		return renewed(t, h, before) && unlocked(t, h)
	})
}

// testLostReplyToLock loses the reply to the request that takes the lock.
func testLostReplyToLock(t *testing.T, w *world) {
	link := w.link(t)
	c := w.client(t, Options{Link: link})
	m := w.mutex(t, c, "lost")
	unlock(t, lock(t, m)) // connects
	link.LoseReply()
	h := lock(t, m)
	require.Len(t, w.object(t, w.client(t, Options{}), "lost").Entries, 1)
	unlock(t, h)
	w.free(t, w.client(t, Options{}), "lost")
}

// testLostReplyThenCancel gives up while the reply to the request that takes the lock
// does not come: the lock does not stay taken.
func testLostReplyThenCancel(t *testing.T, w *world) {
	link := w.link(t)
	m := w.mutex(t, w.client(t, Options{Link: link}), "ghost")
	unlock(t, lock(t, m))
	link.StallReplies()
	ctx, cancel := context.WithCancel(context.Background())
	waiter := lockAside(ctx, m)
	other := w.client(t, Options{})
	testwait.Eventually(t, "the request to be carried out", func() bool { return !w.object(t, other, "ghost").Gone() })
	cancel()
	require.ErrorIs(t, waiter.Wait(t).Err, context.Canceled)
	link.Resume()
	w.free(t, other, "ghost")
}

// testLostReplyThenClose closes the client while the reply to the request that takes the lock
// does not come, after the wait for it was given up, and while it goes on: the lock does
// not stay taken.
func testLostReplyThenClose(t *testing.T, w *world) {
	for name, givesUp := range map[string]bool{"given up": true, "waiting": false} {
		link := w.link(t)
		c := w.client(t, Options{TTL: time.Hour, Link: link})
		m := w.mutex(t, c, name)
		unlock(t, lock(t, m))
		link.StallReplies()
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		waiter := lockAside(ctx, m)
		other := w.client(t, Options{})
		testwait.Eventually(t, "the request to be carried out", func() bool { return !w.object(t, other, name).Gone() })
		next := lockAside(context.Background(), m)
		if givesUp {
			cancel()
			require.ErrorIs(t, waiter.Wait(t).Err, context.Canceled)
		}
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			_ = c.Close() // what the store did not confirm
		}()
		require.ErrorIs(t, next.Wait(t).Err, recipes.ErrClosed)
		link.Resume()
		testwait.Await(t, closed, "Close to return")
		w.free(t, other, name)
	}
}

// testInLineWhileAway has several goroutines want a lock while the store does not answer:
// none of them is told that another holds it. If another does, all are told.
func testInLineWhileAway(t *testing.T, w *world) {
	link := w.link(t)
	m := w.mutex(t, w.client(t, Options{Link: link}), "line")
	unlock(t, lock(t, m))
	link.StallBoth()
	wait := 300 * time.Millisecond
	all := func(m Mutex) (errs []error) {
		ctx, cancel := context.WithTimeout(context.Background(), wait)
		defer cancel()
		earlier, end := context.WithTimeout(ctx, wait/2)
		defer end()
		first, second := lockAside(ctx, m), lockAside(earlier, m)
		return []error{first.Wait(t).Err, second.Wait(t).Err}
	}
	for _, err := range all(m) {
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.NotErrorIs(t, err, recipes.ErrHeld)
	}
	link.Resume()
	h := lock(t, w.mutex(t, w.client(t, Options{Label: "the other"}), "line"))
	waiting := w.mutex(t, w.client(t, Options{}), "line")
	testwait.Eventually(t, "both to be told who holds it, once what was under way is over", func() bool {
		wait *= 2 // the store may take longer to answer
		return !slices.ContainsFunc(all(waiting), func(err error) bool {
			var held *recipes.HeldError
			return !errors.As(err, &held) || held.Holder.Label != "the other"
		})
	})
	unlock(t, h)
}

// testLostReplyToUnlock loses the reply to the request that releases the lock.
func testLostReplyToUnlock(t *testing.T, w *world) {
	link := w.link(t)
	c := w.client(t, Options{Link: link})
	h := lock(t, w.mutex(t, c, "release"))
	link.LoseReply()
	unlock(t, h)
	require.True(t, w.object(t, w.client(t, Options{}), "release").Gone())
}

// testLostReplyToRenewal loses the reply to a renewal: the next one settles it.
func testLostReplyToRenewal(t *testing.T, w *world) {
	testwait.Keep(t, shortTTL, func(ttl time.Duration) bool {
		link := w.link(t)
		h := lock(t, w.mutex(t, w.client(t, Options{TTL: ttl, Link: link}), "renewal"))
		for range 2 {
			before := h.Deadline()
			link.LoseReply()
			if !renewed(t, h, before) {
				return false
			}
		}
		return unlocked(t, h)
	})
}

// renewed waits for a renewal after the one with that deadline. It reports false if the lock
// is lost.
func renewed(t *testing.T, h Hold, before time.Time) bool {
	t.Helper()
	testwait.Eventually(t, "a renewal", func() bool { return h.Deadline().After(before) || h.Context().Err() != nil })
	return h.Context().Err() == nil
}

// unlocked releases a hold, and reports whether it was still one.
func unlocked(t *testing.T, h Hold) bool {
	t.Helper()
	err := h.Unlock(testwait.Within(t))
	if errors.Is(err, recipes.ErrLost) {
		return false
	}
	require.NoError(t, err)
	return true
}

// testUnlockAfterLoss unlocks a hold that has expired, when another has the lock.
func testUnlockAfterLoss(t *testing.T, w *world) {
	link := w.link(t)
	h := lock(t, w.mutex(t, w.client(t, Options{TTL: shortTTL, Link: link}), "late"))
	link.StallRequests()
	other := w.client(t, Options{Poll: 20 * time.Millisecond})
	next := lock(t, w.mutex(t, other, "late"))
	require.ErrorIs(t, context.Cause(h.Context()), recipes.ErrLost)
	link.Resume() // what has waited of the former holder arrives now
	err := h.Unlock(testwait.Within(t))
	require.ErrorIs(t, err, recipes.ErrLost)
	var lost *recipes.LostError
	require.ErrorAs(t, err, &lost)
	require.Equal(t, recipes.LostExpired, lost.Reason)
	require.NoError(t, next.Context().Err())
	require.Equal(t, next.SessionID(), w.object(t, other, "late").Entries[0].ID)
	unlock(t, next)
}

// testRestart restarts the store while one holds and one waits. What they have is in
// the store or expires.
func testRestart(t *testing.T, w *world) {
	c := w.client(t, Options{TTL: shortTTL})
	h := lock(t, w.mutex(t, c, "restart"))
	waiter := lockAside(testwait.Within(t), w.mutex(t, w.client(t, Options{}), "restart"))
	if !w.server.Restart(t) {
		t.Log("the store has no server")
	}
	if err := h.Unlock(testwait.Within(t)); err != nil { // it took longer than the TTL
		require.ErrorIs(t, err, recipes.ErrLost)
	}
	require.NoError(t, waiter.Wait(t).Err)
	unlock(t, waiter.Hold)
}
