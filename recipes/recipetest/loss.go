package recipetest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func testExpireWhileHolding(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	a, b := env.client(t, Options{}), env.client(t, Options{})
	m := mutex(t, a, "expire")
	hold := lock(t, m)
	old := a.SessionID()
	next := lockAsync(context.Background(), mutex(t, b, "expire"))
	env.waitForEntries(t, b, "expire", 2)
	env.server.Expire(t, old)

	await(t, hold.Context().Done(), "the holder to detect the session expiry")
	lost := locktest.RequireLost(t, context.Cause(hold.Context()), recipes.LostSession)
	require.Equal(t, "expire", lost.Name)
	require.NoError(t, next.Wait(t).Err)
	require.Greater(t, next.Hold.Token(), hold.Token())
	unlock(t, next.Hold)

	again := lock(t, m) // the client opens a new session
	require.NotEqual(t, old, again.SessionID())
	require.Greater(t, again.Token(), next.Hold.Token())
	unlock(t, again)
}

func testExpireWhileWaiting(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	a, b := env.client(t, Options{}), env.client(t, Options{})
	hold := lock(t, mutex(t, a, "expire"))
	waiter := lockAsync(context.Background(), mutex(t, b, "expire"))
	env.waitForEntries(t, a, "expire", 2)
	env.flushRequests(t, b)
	env.server.Expire(t, b.SessionID())
	waiter.Wait(t) // must return while the lock is still held
	require.ErrorIs(t, waiter.Err, recipes.ErrLost)
	require.Nil(t, waiter.Hold)
	env.waitForEntries(t, a, "expire", 1)
	unlock(t, hold)
}

// testExpireBeforeGrant expires a waiter's session while its link is stalled, and then releases the lock. The waiter
// must not be granted the lock.
func testExpireBeforeGrant(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	a, b := env.client(t, Options{}), env.client(t, Options{Link: link})
	hold := lock(t, mutex(t, a, "expire"))
	waiter := lockAsync(context.Background(), mutex(t, b, "expire"))
	env.waitForEntries(t, a, "expire", 2)
	env.flushRequests(t, b)
	id := b.SessionID()
	link.StallBoth()
	env.server.Expire(t, id)
	env.waitForEntries(t, a, "expire", 1)
	unlock(t, hold)
	link.Resume()
	require.ErrorIs(t, waiter.Wait(t).Err, recipes.ErrLost)
	require.Nil(t, waiter.Hold)
	unlock(t, lock(t, mutex(t, b, "expire")))
}

func testUnlockAfterLoss(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	a, b := env.client(t, Options{}), env.client(t, Options{})
	hold := lock(t, mutex(t, a, "lost"))
	next := lockAsync(context.Background(), mutex(t, b, "lost"))
	env.waitForEntries(t, b, "lost", 2)
	env.server.Expire(t, a.SessionID())
	require.NoError(t, next.Wait(t).Err)
	for range 2 {
		require.ErrorIs(t, hold.Unlock(context.Background()), recipes.ErrLost)
	}
	require.NoError(t, next.Hold.Context().Err())
	require.Len(t, env.entries(t, b, "lost"), 1, "the next holder's entry was not touched")

	err := mutex(t, b, "do").Do(context.Background(), func(ctx context.Context, hold *recipes.Hold) error {
		env.server.Expire(t, hold.SessionID())
		await(t, ctx.Done(), "the work's context to be canceled")
		return nil
	})
	require.ErrorIs(t, err, recipes.ErrLost, "Do reports the loss although the work did not")
}

func testRenewalKeeps(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	const ttl = 8 * time.Second // a busy machine can delay a renewal by several seconds without losing the lock
	hold := lock(t, mutex(t, env.client(t, Options{TTL: ttl}), "renew"))
	select {
	case <-hold.Context().Done():
	case <-time.After(5 * ttl / 4):
	}
	unlock(t, hold)
}

// testShortStall checks that a hold survives a stall that is shorter than the TTL.
func testShortStall(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.server.Link(t)
	c := env.client(t, Options{TTL: 3 * shortTTL, Link: link})
	hold := lock(t, mutex(t, c, "stall"))
	first := hold.Deadline()
	link.StallBoth()
	start := time.Now()
	eventually(t, "half a second to pass", func() bool { return time.Since(start) > 500*time.Millisecond })
	link.Resume()
	eventually(t, "a renewal after the stall", func() bool { return hold.Deadline().After(first) })
	require.NoError(t, hold.Context().Err())
	unlock(t, hold)
}

// testSlowConnect checks that Lock succeeds even if opening the session takes longer than the TTL.
func testSlowConnect(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.server.Link(t)
	c := env.client(t, Options{TTL: shortTTL, Link: link})
	link.StallBoth()
	first := lockAsync(context.Background(), mutex(t, c, "slow"))
	start := time.Now()
	eventually(t, "more than a TTL to pass", func() bool { return time.Since(start) > shortTTL+shortTTL/4 })
	link.Resume()
	unlock(t, first.Granted(t))
}

// testLossComesFirst checks that a stalled holder's context is canceled before the next waiter acquires the lock. It
// tries each kind of stall 50 times.
func testLossComesFirst(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	stalls := []struct {
		name  string
		stall func(Link)
	}{
		{"both ways", Link.StallBoth},
		{"requests only", Link.StallRequests},
		{"replies only", Link.StallReplies},
	}
	for _, s := range stalls {
		const runs = 50
		margins := make([]time.Duration, runs)
		var wg sync.WaitGroup
		var stalled atomic.Int64 // holds that were still valid when their link stalled
		contender := env.client(t, Options{})
		for i := range runs {
			link := env.server.Link(t)
			holder := env.client(t, Options{TTL: shortTTL, Link: link})
			name := s.name + string(rune('A'+i))
			hold := lockRetryingLoss(t, mutex(t, holder, name))
			next := lockAsync(context.Background(), mutex(t, contender, name))
			env.waitForWaiterOrLoss(t, contender, name, hold)
			wg.Go(func() {
				s.stall(link)
				if hold.Context().Err() == nil {
					stalled.Add(1)
				}
				lost := testwait.LossTime(hold.Context(), hold.Deadline)
				<-next.Done()
				if next.Err != nil {
					t.Errorf("%s: run %d: %v", s.name, i, next.Err)
					return
				}
				margins[i] = next.At.Sub(lost)
				if margins[i] <= 0 {
					t.Errorf("%s: run %d: the next holder was granted the lock %v before the holder lost it", s.name, i, -margins[i])
				}
				if next.Hold.Token() <= hold.Token() {
					t.Errorf("%s: run %d: token %d after %d", s.name, i, next.Hold.Token(), hold.Token())
				}
				link.Resume()
				_ = next.Hold.Unlock(context.Background()) // the client's Close reports any failure
			})
		}
		wg.Wait()
		require.Positive(t, stalled.Load(), "%s: every hold expired before its link stalled", s.name)
		slices.Sort(margins)
		t.Logf("stalled %s, %d runs, TTL %v: the loss was detected %v to %v before the next grant, median %v",
			s.name, runs, shortTTL, margins[0].Round(time.Millisecond), margins[runs-1].Round(time.Millisecond), margins[runs/2].Round(time.Millisecond))
	}
}

// lockRetryingLoss acquires m, and retries on ErrLost. On a busy machine, a session with a short TTL can expire
// before Lock returns.
func lockRetryingLoss(t testing.TB, m *recipes.Mutex) *recipes.Hold {
	t.Helper()
	for {
		hold, err := m.Lock(context.Background())
		if !errors.Is(err, recipes.ErrLost) {
			require.NoError(t, err)
			return hold
		}
	}
}

// waitForWaiterOrLoss waits until the lock has a second entry or the hold has ended.
func (env *testEnv) waitForWaiterOrLoss(t testing.TB, c *recipes.Client, name string, hold *recipes.Hold) {
	t.Helper()
	eventually(t, "a second entry", func() bool {
		return hold.Context().Err() != nil || len(env.entries(t, c, name)) == 2
	})
}
