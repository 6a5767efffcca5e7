package leasetest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// keptTTL is for holds that must be renewed during a test. A busy machine can delay a renewal by 5 s without losing one.
const keptTTL = 8 * time.Second

// testRenewalKeeps checks that renewals keep a lock held for longer than its TTL.
func testRenewalKeeps(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	h := lock(t, env.mutex(t, env.client(t, Options{TTL: keptTTL}), "kept"))
	waiter := lockAsync(testwait.Context(t), env.mutex(t, env.client(t, Options{Poll: 50 * time.Millisecond}), "kept"))
	select {
	case <-h.Context().Done():
	case <-waiter.Done():
		require.Error(t, h.Context().Err(), "two holders")
	case <-time.After(5 * keptTTL / 4):
	}
	unlock(t, h)
	unlock(t, waiter.Granted(t))
}

// testBroken checks that a broken lease is not renewed after another client has acquired the lock.
func testBroken(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	c, other := env.client(t, Options{TTL: keptTTL}), env.client(t, Options{})
	h := lock(t, env.mutex(t, c, "broken"))
	entry := env.object(t, other, "broken").Entries[0]
	require.NoError(t, other.BreakNow(testwait.Context(t), env.prefix+"broken", entry))
	next := lock(t, env.mutex(t, other, "broken"))
	testwait.Await(t, h.Context().Done(), "the former holder to detect the loss")
	var lost *recipes.LostError
	require.ErrorAs(t, context.Cause(h.Context()), &lost)
	require.Equal(t, recipes.LostUnknown, lost.Reason, "the store should refuse the renewal")
	require.ErrorIs(t, h.Unlock(testwait.Context(t)), recipes.ErrLost)
	require.NoError(t, next.Context().Err())
	require.Equal(t, next.SessionID(), env.object(t, other, "broken").Entries[0].ID)
	unlock(t, next)
}

// testBreakWaitsForHolder checks that a broken lease blocks the lock until its holder has stopped, and no longer.
func testBreakWaitsForHolder(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link, ctx := env.link(t), testwait.Context(t)
	c, other := env.client(t, Options{TTL: keptTTL, Link: link}), env.client(t, Options{Poll: 20 * time.Millisecond})
	h := lock(t, env.mutex(t, c, "waits"))
	entry := env.object(t, other, "waits").Entries[0]
	link.StallBoth()
	broken := locktest.Async(ctx, func(ctx context.Context) (any, error) { return nil, other.Break(ctx, env.prefix+"waits", entry) })
	testwait.Eventually(t, "the mark", func() bool {
		entries := env.object(t, other, "waits").Entries
		return len(entries) == 1 && entries[0].IsEnding() && entries[0].ID == entry.ID && entries[0].Token == entry.Token
	})
	_, err := tryLock(t, env.mutex(t, other, "waits"))
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.True(t, broken.Waiting())

	link.Resume()
	broken.Granted(t)
	locktest.RequireLost(t, context.Cause(h.Context()), recipes.LostBroken)
	require.True(t, time.Now().Before(h.Deadline()), "the holder must release the lease, instead of letting it expire")
	unlock(t, lock(t, env.mutex(t, other, "waits")))
}

// testBreakOfUnreachableHolder checks that a broken lease expires, but only after its holder's deadline.
func testBreakOfUnreachableHolder(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link, other := env.link(t), env.client(t, Options{Poll: 20 * time.Millisecond})
	m := env.mutex(t, other, "unreachable")
	h := lock(t, env.mutex(t, env.client(t, Options{TTL: shortTTL, Link: link}), "unreachable"))
	link.StallBoth()
	defer link.Resume()
	for _, entry := range env.object(t, other, "unreachable").Entries { // on a busy machine, it may have expired
		if err := other.Break(testwait.Context(t), env.prefix+"unreachable", entry); !errors.Is(err, recipes.ErrConflict) {
			require.NoError(t, err)
		}
	}
	next := lock(t, m)
	require.True(t, time.Now().After(h.Deadline()), "the lock was free before the holder had lost it")
	unlock(t, next)
}

// testBreakTouchesNoOther checks that Break with a stale entry does not affect a later hold.
func testBreakTouchesNoOther(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	m := env.mutex(t, c, "stale")
	h := lock(t, m)
	entry := env.object(t, c, "stale").Entries[0]
	unlock(t, h)
	testwait.Eventually(t, "the release to reach all nodes of a Redlock", func() bool {
		return errors.Is(c.Break(testwait.Context(t), env.prefix+"stale", entry), recipes.ErrConflict)
	})
	h = lock(t, m)
	require.ErrorIs(t, c.Break(testwait.Context(t), env.prefix+"stale", entry), recipes.ErrConflict)
	require.Len(t, env.object(t, c, "stale").Entries, 1)
	unlock(t, h)
}

// testLossComesFirst checks that a stalled holder's context is canceled before another client acquires the lock.
func testLossComesFirst(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	for name, stall := range map[string]func(Link){
		"requests": Link.StallRequests, "replies": Link.StallReplies, "both": Link.StallBoth,
	} {
		simtime.Subtest(t, name, func(t *testing.T) {
			simtime.Parallel(t)
			link := env.link(t)
			h := lock(t, env.mutex(t, env.client(t, Options{TTL: shortTTL, Link: link}), name))
			other := env.client(t, Options{Poll: 20 * time.Millisecond})
			m, ctx := env.mutex(t, other, name), testwait.Context(t)
			waiter := lockAsync(ctx, m)
			stall(link)
			lost := testwait.LossTime(h.Context(), h.Deadline)
			require.ErrorIs(t, context.Cause(h.Context()), recipes.ErrLost)
			require.NoError(t, waiter.Wait(t).Err)
			require.True(t, waiter.At.After(lost), "the waiter acquired the lock before the holder lost it")
			unlock(t, waiter.Hold)
			link.Resume()
		})
	}
}

// testTryLockAfterDeath checks that a dead holder's lock can be taken over by clients that each try only once, as
// cron jobs do.
func testTryLockAfterDeath(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.link(t)
	dead := lock(t, env.mutex(t, env.client(t, Options{TTL: shortTTL, Link: link}), "dead"))
	link.StallBoth()
	testwait.Await(t, dead.Context().Done(), "the loss")
	testwait.Eventually(t, "a new client to get the lock", func() bool {
		c := env.server.Open(t, Options{TTL: quiet.RealTimeTTL})
		defer func() { require.NoError(t, c.Close()) }()
		_, err := tryLock(t, env.mutex(t, c, "dead"))
		return err == nil
	})
}

// testShortStall checks that a hold survives a stall that delays a renewal but is shorter than the TTL.
func testShortStall(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.link(t)
	h := lock(t, env.mutex(t, env.client(t, Options{TTL: keptTTL, Link: link}), "stalled"))
	before := h.Deadline()
	link.StallBoth()
	select {
	case <-h.Context().Done():
	case <-time.After(3 * keptTTL / 8): // a renewal is due after a quarter of the TTL
	}
	link.Resume()
	waitForRenewal(t, h, before)
	unlock(t, h)
}

// testLostReplyToLock checks that Lock succeeds if the reply to its acquire request is lost.
func testLostReplyToLock(t *testing.T, env *testEnv) {
	link := env.link(t)
	c := env.client(t, Options{Link: link})
	m := env.mutex(t, c, "lost")
	unlock(t, lock(t, m)) // connects
	link.LoseReply()
	h := lock(t, m)
	require.Len(t, env.object(t, env.client(t, Options{}), "lost").Entries, 1)
	unlock(t, h)
	env.waitUntilFree(t, env.client(t, Options{}), "lost")
}

// testLostReplyThenCancel cancels Lock while the reply to a successful acquire request is stalled. The client must
// release the lease.
func testLostReplyThenCancel(t *testing.T, env *testEnv) {
	link := env.link(t)
	m := env.mutex(t, env.client(t, Options{Link: link}), "abandoned")
	unlock(t, lock(t, m))
	link.StallReplies()
	ctx, cancel := context.WithCancel(context.Background())
	waiter := lockAsync(ctx, m)
	other := env.client(t, Options{})
	testwait.Eventually(t, "the store to apply the request", func() bool { return !env.object(t, other, "abandoned").Gone() })
	cancel()
	require.ErrorIs(t, waiter.Wait(t).Err, context.Canceled)
	link.Resume()
	env.waitUntilFree(t, other, "abandoned")
}

// testLostReplyThenClose closes the client while the reply to a successful acquire request is stalled. The client
// must release the lease, whether or not Lock was canceled first.
func testLostReplyThenClose(t *testing.T, env *testEnv) {
	for name, cancelFirst := range map[string]bool{"given up": true, "waiting": false} {
		link := env.link(t)
		c := env.client(t, Options{Link: link})
		m := env.mutex(t, c, name)
		unlock(t, lock(t, m))
		link.StallReplies()
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		waiter := lockAsync(ctx, m)
		other := env.client(t, Options{})
		testwait.Eventually(t, "the store to apply the request", func() bool { return !env.object(t, other, name).Gone() })
		next := lockAsync(context.Background(), m)
		if cancelFirst {
			cancel()
			require.ErrorIs(t, waiter.Wait(t).Err, context.Canceled)
		}
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			_ = c.Close() // may report an unconfirmed release
		}()
		require.ErrorIs(t, next.Wait(t).Err, recipes.ErrClosed)
		link.Resume()
		testwait.Await(t, closed, "Close to return")
		env.waitUntilFree(t, other, name)
	}
}

// testInLineWhileAway checks the errors of goroutines that time out in the local queue of a mutex. All must get
// ErrUnavailable while the store is unreachable, and a HeldError while another client holds the lock.
func testInLineWhileAway(t *testing.T, env *testEnv) {
	link := env.link(t)
	m := env.mutex(t, env.client(t, Options{Link: link}), "line")
	unlock(t, lock(t, m))
	link.StallBoth()
	wait := 300 * time.Millisecond
	lockTwice := func(m Mutex) (errs []error) {
		ctx, cancel := context.WithTimeout(context.Background(), wait)
		defer cancel()
		earlier, cancelEarlier := context.WithTimeout(ctx, wait/2)
		defer cancelEarlier()
		first, second := lockAsync(ctx, m), lockAsync(earlier, m)
		return []error{first.Wait(t).Err, second.Wait(t).Err}
	}
	for _, err := range lockTwice(m) {
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.NotErrorIs(t, err, recipes.ErrHeld)
	}
	link.Resume()
	h := lock(t, env.mutex(t, env.client(t, Options{Label: "the other"}), "line"))
	waiting := env.mutex(t, env.client(t, Options{}), "line")
	testwait.Eventually(t, "both waiters to report the holder", func() bool {
		wait *= 2 // the store may be slow to reply
		return !slices.ContainsFunc(lockTwice(waiting), func(err error) bool {
			var held *recipes.HeldError
			return !errors.As(err, &held) || held.Holder.Label != "the other"
		})
	})
	unlock(t, h)
}

// testLostReplyToUnlock checks that Unlock succeeds if the reply to its release request is lost.
func testLostReplyToUnlock(t *testing.T, env *testEnv) {
	link := env.link(t)
	c := env.client(t, Options{Link: link})
	h := lock(t, env.mutex(t, c, "release"))
	link.LoseReply()
	unlock(t, h)
	require.True(t, env.object(t, env.client(t, Options{}), "release").Gone())
}

// testLostReplyToRenewal checks that a hold survives a lost reply to a renewal.
func testLostReplyToRenewal(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.link(t)
	h := lock(t, env.mutex(t, env.client(t, Options{TTL: keptTTL, Link: link}), "renewal"))
	for range 2 {
		before := h.Deadline()
		link.LoseReply()
		waitForRenewal(t, h, before)
	}
	unlock(t, h)
}

// waitForRenewal waits until the hold's deadline is later than before. It fails the test if the lock is lost.
func waitForRenewal(t *testing.T, h Hold, before time.Time) {
	t.Helper()
	testwait.Eventually(t, "a renewal", func() bool { return h.Deadline().After(before) || h.Context().Err() != nil })
	require.NoError(t, context.Cause(h.Context()))
}

// testUnlockAfterLoss checks that unlocking an expired hold does not affect the next holder.
func testUnlockAfterLoss(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.link(t)
	h := lock(t, env.mutex(t, env.client(t, Options{TTL: shortTTL, Link: link}), "late"))
	link.StallRequests()
	other := env.client(t, Options{Poll: 20 * time.Millisecond})
	next := lock(t, env.mutex(t, other, "late"))
	require.ErrorIs(t, context.Cause(h.Context()), recipes.ErrLost)
	link.Resume() // delivers the former holder's stalled requests
	err := h.Unlock(testwait.Context(t))
	require.ErrorIs(t, err, recipes.ErrLost)
	locktest.RequireLost(t, err, recipes.LostExpired)
	require.NoError(t, next.Context().Err())
	require.Equal(t, next.SessionID(), env.object(t, other, "late").Entries[0].ID)
	unlock(t, next)
}

// testRestart restarts the server under a holder and a waiter. The lease either survives or expires, and the waiter
// must acquire the lock in both cases.
func testRestart(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	c := env.client(t, Options{TTL: shortTTL})
	h := lock(t, env.mutex(t, c, "restart"))
	waiter := lockAsync(testwait.Context(t), env.mutex(t, env.client(t, Options{}), "restart"))
	if !env.server.Restart(t) {
		t.Log("the store has no server")
	}
	if err := h.Unlock(testwait.Context(t)); err != nil { // the restart outlasted the TTL
		require.ErrorIs(t, err, recipes.ErrLost)
	}
	unlock(t, waiter.Granted(t))
}
