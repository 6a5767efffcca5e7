package txtest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testLeaseExcludesEveryKind checks both directions for each kind of hold, and that tokens increase across them.
func testLeaseExcludesEveryKind(t *testing.T, e env) {
	c, plain := e.client(t, "queued", 0), e.leaseMutex(t, "plain", 0)
	var last uint64
	grew := func(h *recipes.Hold) {
		require.Greater(t, h.Token(), last)
		last = h.Token()
	}
	for kind, locker := range lockers(t, c) {
		lease := locktest.Lock(t, plain.Lock)
		grew(lease)
		_, err := locker.TryLock(t.Context())
		locktest.RequireHeldBy(t, err, "plain")
		suite.WaitForEntries(t, c, lockName, 1) // a failed attempt leaves in the background
		waiter := locktest.Async(t.Context(), locker.Lock)
		suite.WaitForEntries(t, c, lockName, 2)
		lock := inspect(t, c)
		require.Equal(t, 1, lock.Holding, kind)
		require.Equal(t, "plain", lock.Holders()[0].Owner.Label)
		require.True(t, lock.Holders()[0].IsLease())
		require.False(t, lock.Waiters()[0].IsLease())
		require.True(t, waiter.Waiting(), kind)

		locktest.Unlock(t, lease)
		hold := waiter.Granted(t)
		grew(hold)
		_, err = plain.TryLock(t.Context())
		locktest.RequireHeldBy(t, err, "queued")
		lock = inspect(t, c)
		require.Len(t, lock.Entries, 1, "the joint lease is not listed")
		require.Equal(t, hold.Token(), lock.Holders()[0].Token)
		locktest.Unlock(t, hold)
	}
	grew(locktest.Lock(t, plain.TryLock))
}

func testWaitForLeaseTimesOut(t *testing.T, e env) {
	c := e.client(t, "queued", 0)
	locktest.Lock(t, e.leaseMutex(t, "plain", 0).Lock)
	for kind, locker := range lockers(t, c) {
		for timeout := 100 * time.Millisecond; ; timeout *= 2 { // on a busy machine, the holder may not be known in time
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			_, err := locker.Lock(ctx)
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded, kind)
			suite.WaitForEntries(t, c, lockName, 1)
			if held := (*recipes.HeldError)(nil); errors.As(err, &held) && held.Holder.Label == "plain" {
				break
			}
			require.Less(t, timeout, testwait.Timeout, "%s: %v", kind, err)
		}
	}
}

// testLastReaderReleasesLease also checks that renewals extend the lease after its first member has left.
func testLastReaderReleasesLease(t *testing.T, e env) {
	tier.RealTime(t)
	const ttl = 4 * time.Second
	plain := e.leaseMutex(t, "plain", 0)
	first := locktest.Lock(t, lockers(t, e.client(t, "first", ttl))["shared"].Lock)
	second := locktest.Lock(t, lockers(t, e.client(t, "second", ttl))["shared"].Lock)
	locktest.Unlock(t, first)
	_, err := plain.TryLock(t.Context())
	locktest.RequireHeldBy(t, err, "second")
	waiter := locktest.Async(t.Context(), plain.Lock)
	deadline := second.Deadline()
	testwait.Eventually(t, "renewals beyond the first expiry", func() bool { return time.Since(deadline) > ttl/4 })
	require.True(t, waiter.Waiting())
	locktest.Unlock(t, second)
	require.Greater(t, waiter.Granted(t).Token(), second.Token())
}

// testLeaseOvertakesWaiters lets a second plain lease in while entries wait for the first, which outdates their tokens.
func testLeaseOvertakesWaiters(t *testing.T, e env) {
	plain, link := e.leaseMutex(t, "plain", 0), e.Link(t)
	observer := e.client(t, "observer", 0)
	lease := locktest.Lock(t, plain.Lock)
	var waiters []*locktest.Attempt[*recipes.Hold]
	for i, c := range []*recipes.Client{e.Client(t, recipetest.Options{Link: link}), e.client(t, "", 0), e.client(t, "", 0)} {
		waiters = append(waiters, locktest.Async(t.Context(), lockers(t, c)["exclusive"].Lock))
		suite.WaitForEntries(t, observer, lockName, i+2)
		suite.FlushRequests(t, c)
	}
	link.StallBoth()
	locktest.Unlock(t, lease)
	lease = locktest.Lock(t, plain.Lock)
	lock := inspect(t, observer)
	require.Equal(t, 1, lock.Holding)
	require.Equal(t, lease.Token(), lock.Holders()[0].Token, "the lease is first although its token is the largest")
	locktest.Unlock(t, lease)
	require.Zero(t, inspect(t, observer).Holding, "the first waiter does not hold the lock yet")
	link.Resume()
	last := lease.Token()
	for _, waiter := range waiters {
		hold := waiter.Granted(t)
		require.Greater(t, hold.Token(), last)
		last = hold.Token()
		locktest.Unlock(t, hold)
	}
	require.Greater(t, locktest.Lock(t, plain.Lock).Token(), last)
}

// testHolderBehindStalledEntry lets a reader or a permit join the lease before the compatible entry ahead of it does.
func testHolderBehindStalledEntry(t *testing.T, e env) {
	plain, link := e.leaseMutex(t, "plain", 0), e.Link(t)
	observer := e.client(t, "observer", 0)
	clients := []*recipes.Client{e.Client(t, recipetest.Options{Link: link}), e.client(t, "prompt", 0)}
	for _, kind := range []string{"shared", "one permit"} {
		lease := locktest.Lock(t, plain.Lock)
		var waiters []*locktest.Attempt[*recipes.Hold]
		for i, c := range clients {
			waiters = append(waiters, locktest.Async(t.Context(), lockers(t, c)[kind].Lock))
			suite.WaitForEntries(t, observer, lockName, i+2)
			suite.FlushRequests(t, c)
		}
		link.StallBoth()
		locktest.Unlock(t, lease)
		hold := waiters[1].Granted(t)
		require.Equal(t, 2, inspect(t, observer).Holding, kind)
		require.NotContains(t, inspect(t, observer).Summary(time.Now()), "about to be acquired", kind)
		require.Contains(t, grantedInHistory(t, observer), hold.Token(), kind)
		link.Resume()
		locktest.Unlock(t, waiters[0].Granted(t))
		locktest.Unlock(t, hold)
	}
}

// grantedInHistory returns the tokens of the granted holds in the first snapshot of the history.
func grantedInHistory(t *testing.T, c *recipes.Client) (tokens []uint64) {
	for ev, err := range c.Follow(t.Context(), recipes.Position{}) {
		require.NoError(t, err)
		if ev.Type == recipes.EventSynced {
			break
		}
		if ev.Type == recipes.EventHold && !ev.Hold.Granted.IsZero() {
			tokens = append(tokens, ev.Hold.Token)
		}
	}
	return tokens
}

// testMixedContention also covers handoffs between goroutines, which issue tokens without a write.
func testMixedContention(t *testing.T, e env) {
	const cycles = 40
	var all []recipes.Locker[*recipes.Hold]
	for range 2 {
		kinds := lockers(t, e.client(t, "", 0))
		all = append(all, e.leaseMutex(t, "", 0), kinds["exclusive"], kinds["exclusive"], kinds["all permits"])
	}
	var inside atomic.Int32
	var last atomic.Uint64
	var wg sync.WaitGroup
	for _, locker := range all {
		wg.Go(func() {
			for range cycles {
				hold, err := locker.Lock(t.Context())
				if !assert.NoError(t, err) {
					return
				}
				assert.EqualValues(t, 1, inside.Add(1), "holders")
				assert.Less(t, last.Swap(hold.Token()), hold.Token())
				inside.Add(-1)
				assert.NoError(t, hold.Unlock(t.Context()))
			}
		})
	}
	wg.Wait()
}

// testLeaseClientBreaksHold checks that only the broken hold ends, and that a waiter then respects the plain lease.
func testLeaseClientBreaksHold(t *testing.T, e env) {
	tier.RealTime(t)
	c, operator := e.client(t, "holder", 8*time.Second), e.leaseClient(t, "operator", 0)
	hold := locktest.Lock(t, lockers(t, c)["exclusive"].Lock)
	otherMutex, err := c.Mutex("other", nil)
	require.NoError(t, err)
	other := locktest.Lock(t, otherMutex.Lock)
	link := e.Link(t)
	next := e.Client(t, recipetest.Options{Link: link})
	waiter := locktest.Async(t.Context(), lockers(t, next)["exclusive"].Lock)
	suite.WaitForEntries(t, c, lockName, 2)
	suite.FlushRequests(t, next)

	link.StallBoth()
	seen, err := operator.Inspect(t.Context(), lockName)
	require.NoError(t, err)
	require.Equal(t, "holder", seen.Holders()[0].Owner.Label)
	require.ErrorIs(t, operator.Break(t.Context(), lockName, seen.Holders()[0]), recipes.ErrNotNotified)
	require.NoError(t, operator.BreakNow(t.Context(), lockName, seen.Holders()[0]))
	lease := locktest.Lock(t, e.leaseMutex(t, "plain", 0).Lock)
	require.Greater(t, lease.Token(), hold.Token())
	link.Resume()
	testwait.Await(t, hold.Context().Done(), "the holder to notice the break")
	locktest.RequireLost(t, hold.Unlock(t.Context()), recipes.LostBroken)
	require.NoError(t, other.Context().Err(), "the session's other hold is unaffected")

	suite.WaitForEntries(t, c, lockName, 2)
	suite.FlushRequests(t, next)
	require.True(t, waiter.Waiting())
	locktest.Unlock(t, lease)
	require.Greater(t, waiter.Granted(t).Token(), lease.Token())
}

// testBrokenDetachedHold lets a waiter give a detached hold a new token, after a lease client has broken that hold.
func testBrokenDetachedHold(t *testing.T, e env) {
	c, operator := e.client(t, "", 0), e.leaseClient(t, "", 0)
	for _, renew := range []bool{false, true} {
		hold, err := c.AcquireDetached(t.Context(), lockName, time.Hour, nil)
		require.NoError(t, err)
		seen, err := operator.Inspect(t.Context(), lockName)
		require.NoError(t, err)
		require.NoError(t, operator.BreakNow(t.Context(), lockName, seen.Holders()[0]))
		waiter := locktest.Async(t.Context(), lockers(t, c)["exclusive"].Lock)
		suite.WaitForEntries(t, c, lockName, 2)
		if renew {
			_, err = c.RenewDetached(t.Context(), hold.Key, time.Hour)
			require.ErrorIs(t, err, recipes.ErrLost)
		} else {
			_, err = c.ReleaseDetached(t.Context(), hold.Key)
			require.NoError(t, err)
		}
		locktest.Unlock(t, waiter.Granted(t))
	}
}

// testLateJoinRevivesNoDetachedHold delivers a request of the acquisition after the hold was broken and the lock has had
// another holder. That gives the entry the lease again, with a new token.
func testLateJoinRevivesNoDetachedHold(t *testing.T, e env) {
	c, operator := e.client(t, "", 0), e.leaseClient(t, "", 0)
	hold, err := c.AcquireDetached(t.Context(), lockName, time.Hour, nil)
	require.NoError(t, err)
	seen, err := operator.Inspect(t.Context(), lockName)
	require.NoError(t, err)
	require.NoError(t, operator.BreakNow(t.Context(), lockName, seen.Holders()[0]))
	locktest.Unlock(t, locktest.Lock(t, e.leaseMutex(t, "", 0).Lock))
	e.withBackend(t, e.name, func(ctx context.Context, b txstore.Backend) {
		snapshot, err := b.Ops.Read(ctx, driver.Scope{Space: driver.SpaceLock, Name: lockName})
		require.NoError(t, err)
		_, err = b.Ops.Join(ctx, snapshot.Rows[0].Session, snapshot.Rows[0].Key)
		require.NoError(t, err)
	})

	_, err = c.RenewDetached(t.Context(), hold.Key, 2*time.Hour)
	require.ErrorIs(t, err, recipes.ErrLost)
	require.WithinDuration(t, hold.Expires, inspect(t, c).Holders()[0].Expires(), time.Second, "the entry was extended")
	_, err = c.ReleaseDetached(t.Context(), hold.Key)
	require.NoError(t, err)
	suite.WaitForEntries(t, c, lockName, 0)
}

// testHandoffChangesLeaseToken checks that a lease client can tell a queue's holders apart, which its break depends on.
func testHandoffChangesLeaseToken(t *testing.T, e env) {
	c, operator := e.client(t, "first", 0), e.leaseClient(t, "", 0)
	hold := locktest.Lock(t, lockers(t, c)["exclusive"].Lock)
	waiter := locktest.Async(t.Context(), lockers(t, e.client(t, "second", 0))["exclusive"].Lock)
	suite.WaitForEntries(t, c, lockName, 2)
	before, err := operator.Inspect(t.Context(), lockName)
	require.NoError(t, err)
	locktest.Unlock(t, hold)
	waiter.Granted(t)
	after, err := operator.Inspect(t.Context(), lockName)
	require.NoError(t, err)
	require.Equal(t, "second", after.Holders()[0].Owner.Label)
	require.Greater(t, after.Holders()[0].Token, before.Holders()[0].Token)
}

// testPausedHolderLearnsOfBreak resumes a holder, whose session is still alive, after the operator has exited.
func testPausedHolderLearnsOfBreak(t *testing.T, e env) {
	link := e.Link(t)
	c := e.Client(t, recipetest.Options{Link: link})
	hold := locktest.Lock(t, lockers(t, c)["exclusive"].Lock)
	link.StallBoth()
	operator := e.client(t, "operator", 0)
	require.NoError(t, operator.BreakNow(t.Context(), lockName, inspect(t, operator).Holders()[0], "it hangs"))
	require.NoError(t, operator.Close())
	link.Resume()
	testwait.Await(t, hold.Context().Done(), "the holder to notice the break")
	require.Equal(t, "it hangs", locktest.RequireLost(t, context.Cause(hold.Context()), recipes.LostBroken).Why)
	testwait.Eventually(t, "the notice to be removed", func() bool { return len(e.leftovers(t, e.Root, false)) == 0 })
}

func testMaxHolds(t *testing.T, e env) {
	c := e.OpenWith(t, recipetest.Options{Root: e.Root}, func(_ *txstore.Backend, o *recipes.LeaseOptions) { o.MaxHolds = 2 })
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	reader := lockers(t, c)["shared"]
	locktest.Lock(t, reader.Lock)
	hold := locktest.Lock(t, reader.Lock)
	_, err := reader.Lock(t.Context())
	require.ErrorIs(t, err, recipes.ErrSessionFull)
	testwait.Eventually(t, "the usage to be reported", func() bool {
		groups, err := c.Objects(t.Context(), recipes.Filter{Name: "lockctl/nearly-full/sessions"})
		require.NoError(t, err)
		return slices.ContainsFunc(groups, func(o recipes.Object) bool { u, _ := o.Usage(); return u.String() == "2 of 2 holds and waits" })
	})
	locktest.Unlock(t, hold)
	locktest.Lock(t, reader.Lock)
}

func testBreakAndAskPlainLease(t *testing.T, e env) {
	tier.RealTime(t)
	c, plain := e.client(t, "", 0), e.leaseMutex(t, "plain", 4*time.Second)
	lease := locktest.Lock(t, plain.Lock)
	// The observer polls leases so rarely that it reads the audit entry first.
	observer := e.OpenWith(t, recipetest.Options{Root: e.Root}, func(_ *txstore.Backend, o *recipes.LeaseOptions) { o.Poll = time.Hour })
	t.Cleanup(func() { require.NoError(t, observer.Close()) })
	history, _ := recipetest.Follow(t, observer, recipes.Position{})
	require.NoError(t, c.Break(t.Context(), lockName, inspect(t, c).Holders()[0], "it hangs"))
	locktest.RequireLost(t, context.Cause(lease.Context()), recipes.LostBroken)
	require.Empty(t, inspect(t, c).Entries)
	locktest.Unlock(t, locktest.Lock(t, lockers(t, c)["exclusive"].Lock))
	testwait.Eventually(t, "the history to show the break", func() bool {
		holds := history.Holds(lockName)
		return len(holds) > 0 && holds[0].End == recipes.EndBroken && holds[0].Reason == "it hangs"
	})

	lease = locktest.Lock(t, plain.Lock)
	asked := locktest.Async(t.Context(), func(ctx context.Context) (any, error) { return nil, c.Ask(ctx, lockName, "please") })
	suite.FlushRequests(t, c)
	require.True(t, asked.Waiting())
	locktest.Unlock(t, lease)
	asked.Granted(t)
}

// testBreakDetachedLease breaks a lease client's detached hold with a client that also has wait queues.
func testBreakDetachedLease(t *testing.T, e env) {
	c, owner := e.client(t, "", 0), e.leaseClient(t, "plain", 0)
	for _, waitFirst := range []bool{false, true} {
		hold, err := owner.AcquireDetached(t.Context(), lockName, time.Hour, nil)
		require.NoError(t, err)
		if waitFirst {
			require.ErrorAs(t, c.Break(t.Context(), lockName, inspect(t, c).Holders()[0], "it hangs"), new(*recipes.BreakPendingError))
			_, err = owner.RenewDetached(t.Context(), hold.Key, time.Hour)
			locktest.RequireLost(t, err, recipes.LostBroken)
		}
		require.NoError(t, c.BreakNow(t.Context(), lockName, inspect(t, c).Holders()[0], "it hangs"))
		require.Empty(t, inspect(t, c).Entries)
	}
}

// testJointLeaseExpires checks that lease clients get the lock after a crash, although they never remove sessions. A
// waiter with a long TTL has left the queue before.
func testJointLeaseExpires(t *testing.T, e env) {
	tier.RealTime(t)
	link := e.Link(t)
	c, patient := e.Client(t, recipetest.Options{TTL: 4 * time.Second, Link: link}), e.client(t, "", time.Hour)
	hold := locktest.Lock(t, lockers(t, c)["exclusive"].Lock)
	locktest.Async(t.Context(), lockers(t, patient)["exclusive"].Lock)
	suite.WaitForEntries(t, c, lockName, 2)
	require.NoError(t, patient.Close())
	link.StallBoth()
	lease := locktest.Lock(t, e.leaseMutex(t, "plain", 0).Lock)
	require.Error(t, hold.Context().Err(), "the holder loses the lock first")
	require.Greater(t, lease.Token(), hold.Token())
}

func testPublishReachesLeaseClients(t *testing.T, e env) {
	hold := locktest.Lock(t, lockers(t, e.client(t, "", 0))["exclusive"].Lock)
	require.NoError(t, hold.Publish(t.Context(), "10.0.0.1:80"))
	seen, err := e.leaseClient(t, "", 0).Inspect(t.Context(), lockName)
	require.NoError(t, err)
	require.JSONEq(t, `"10.0.0.1:80"`, string(seen.Holders()[0].Published))
	require.True(t, strings.HasPrefix(seen.Holders()[0].ID, driver.JointLeasePrefix))
}

// testGuardExcludes checks that an open guarded transaction keeps out both kinds of client, even after the holder's
// session has expired, and that it does not block the queue's other users.
func testGuardExcludes(t *testing.T, e env) {
	tier.RealTime(t)
	link := e.Link(t)
	c, next := e.Client(t, recipetest.Options{TTL: 3 * time.Second, Link: link}), e.client(t, "", 0)
	plain := e.leaseMutex(t, "plain", 0)
	suite.FlushRequests(t, next)
	hold := locktest.Lock(t, lockers(t, c)["exclusive"].Lock)
	commit, err := e.Guard(t, e.name, hold)
	require.NoError(t, err)
	commit = sync.OnceFunc(commit)
	defer commit()
	waiter := locktest.Async(t.Context(), lockers(t, next)["exclusive"].Lock)
	if !e.GuardBlocksWrites {
		suite.WaitForEntries(t, next, lockName, 2)
		deadline := hold.Deadline()
		testwait.Eventually(t, "a renewal during the transaction", func() bool { return hold.Deadline().After(deadline) })
	}
	lease := locktest.Async(t.Context(), plain.Lock)
	link.StallBoth()
	testwait.Await(t, hold.Context().Done(), "the hold to expire")
	lost := time.Now()
	testwait.Eventually(t, "the session to be overdue", func() bool { return time.Since(lost) > 2*time.Second })
	require.True(t, waiter.Waiting())
	require.True(t, lease.Waiting())
	commit()
	for range 2 { // in either order
		var granted *locktest.Attempt[*recipes.Hold]
		testwait.Eventually(t, "a grant", func() bool {
			for _, attempt := range []**locktest.Attempt[*recipes.Hold]{&waiter, &lease} {
				if *attempt != nil && !(*attempt).Waiting() {
					granted, *attempt = *attempt, nil
					return true
				}
			}
			return false
		})
		require.Greater(t, granted.Granted(t).Token(), hold.Token())
		locktest.Unlock(t, granted.Hold)
	}
}

// testHistoryOfBothKinds checks that Follow reports even short holds, with their durations, next to plain leases.
func testHistoryOfBothKinds(t *testing.T, e env) {
	const holds, holdTime = 5, 10 * time.Millisecond
	c := e.client(t, "queued", 0)
	var mu sync.Mutex
	var synced bool
	var ended []recipes.HoldRecord
	var sawLease bool
	background(t, func(ctx context.Context) {
		for ev, err := range c.Follow(ctx, recipes.Position{}) {
			assert.NoError(t, err)
			mu.Lock()
			synced = synced || ev.Type == recipes.EventSynced
			sawLease = sawLease || ev.Hold.Owner.Label == "plain"
			if ev.Type == recipes.EventHold && !ev.Hold.Ended.IsZero() {
				ended = append(ended, ev.Hold)
			}
			mu.Unlock()
		}
	})
	await := func(what string, condition func() bool) {
		testwait.Eventually(t, what, func() bool {
			mu.Lock()
			defer mu.Unlock()
			return condition()
		})
	}
	await("the stream to start", func() bool { return synced })
	lease := locktest.Lock(t, e.leaseMutex(t, "plain", 0).Lock)
	await("the lease", func() bool { return sawLease })
	locktest.Unlock(t, lease)
	tokens := []uint64{lease.Token()}
	for range holds {
		hold := locktest.Lock(t, lockers(t, c)["exclusive"].Lock)
		time.Sleep(holdTime) // the duration under test
		locktest.Unlock(t, hold)
		tokens = append(tokens, hold.Token())
	}
	await("every hold", func() bool { return len(ended) >= len(tokens) })
	mu.Lock()
	defer mu.Unlock()
	var total time.Duration
	for i, record := range ended {
		require.Equal(t, tokens[i], record.Token)
		require.False(t, record.Granted.IsZero())
		if i > 0 {
			require.Equal(t, recipes.EndReleased, record.End)
			total += record.Ended.At.Sub(record.Granted.At)
		}
	}
	require.Equal(t, recipes.EndUnknown, ended[0].End, "a lease does not show why it ended")
	require.Greater(t, total, holdTime, "the times come from the log, not from its delivery")
}
