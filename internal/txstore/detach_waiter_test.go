package txstore_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
)

// poll makes one call for a detached waiter of the lock "x", which withdraws it after wait.
func poll(ctx context.Context, c *recipes.Client, id string, wait time.Duration) (recipes.DetachedHold, error) {
	now := time.Now()
	w := &detach.Wait{Since: now, Until: now.Add(wait), Poll: now.Add(2 * time.Second)}
	return c.AcquireDetached(detach.WithWait(ctx, w), "x", time.Minute, &recipes.DetachedOptions{ID: id})
}

// addWaiter adds the waiter "run" behind a hold, and returns a function that releases that hold.
func addWaiter(t *testing.T, c *recipes.Client) (release func()) {
	holder, err := c.AcquireDetached(t.Context(), "x", time.Hour, nil)
	require.NoError(t, err)
	_, err = poll(t.Context(), c, "run", time.Hour)
	require.ErrorIs(t, err, detach.ErrWaiting)
	return func() {
		_, err := c.ReleaseDetached(t.Context(), holder.Key)
		require.NoError(t, err)
		time.Sleep(time.Second) // for the watches
	}
}

// beforeFirst returns a hook that calls f before the first of the given operations.
func beforeFirst(op string, f func()) func(string) error {
	var once sync.Once
	return func(sent string) error {
		if sent == op {
			once.Do(f)
		}
		return nil
	}
}

func TestWithdrawalSparesAConcurrentGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := txmem.New()
		c := openWithHook(t, db, passAll)
		release := addWaiter(t, c)
		var hold recipes.DetachedHold
		twin, err := poll(t.Context(), openWithHook(t, db, beforeFirst("Update", func() {
			release()
			hold, _ = poll(t.Context(), c, "run", time.Hour)
		})), "run", time.Millisecond)
		require.ErrorIs(t, err, detach.ErrWaiting, "the next call reuses the hold: %v", twin)
		_, err = c.RenewDetached(t.Context(), hold.Key, time.Minute)
		require.NoError(t, err)
	})
}

func TestGrantYieldsToAConcurrentWithdrawal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := txmem.New()
		addWaiter(t, openWithHook(t, db, passAll))()
		marked, granted := make(chan struct{}), make(chan struct{})
		canceler := openWithHook(t, db, beforeFirst("Leave", func() {
			close(marked)
			<-granted
		}))
		var wg sync.WaitGroup
		defer wg.Wait()
		defer close(granted)
		_, err := poll(t.Context(), openWithHook(t, db, beforeFirst("Update", func() {
			wg.Go(func() { _, _, _ = canceler.CancelDetached(t.Context(), "run", "x") })
			<-marked
		})), "run", time.Hour)
		require.ErrorIs(t, err, recipes.ErrLost, "the entry is about to be removed")
	})
}

func TestDetachedWaiterWaitsForAPlainLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := txmem.New()
		c := openWithHook(t, db, passAll)
		leases, err := recipes.NewLeaseClient(db.Backend().Leaser, nil)
		require.NoError(t, err)
		t.Cleanup(func() { _ = leases.Close() })
		m, err := leases.Mutex("x", nil)
		require.NoError(t, err)
		first, err := m.Lock(t.Context())
		require.NoError(t, err)
		_, err = poll(t.Context(), c, "run", time.Hour)
		require.ErrorIs(t, err, detach.ErrWaiting)
		require.NoError(t, first.Unlock(t.Context()))
		time.Sleep(5 * time.Second)

		var second *recipes.Hold // overtakes the waiter, whose mirror does not show that yet
		_, err = poll(t.Context(), openWithHook(t, db, beforeFirst("Join", func() { second, _ = m.TryLock(t.Context()) })), "run", time.Hour)
		require.ErrorIs(t, err, detach.ErrWaiting)
		require.NoError(t, second.Unlock(t.Context()))
		time.Sleep(5 * time.Second)
		hold, err := poll(t.Context(), c, "run", time.Hour)
		require.NoError(t, err)
		require.Greater(t, hold.Key.Token(), second.Token())
		_, err = m.TryLock(t.Context())
		require.ErrorIs(t, err, recipes.ErrHeld)
	})
}

func TestDetachedWaiterGetsANewTokenAfterAFailover(t *testing.T) {
	for _, server := range []string{"old primary", "new primary"} {
		synctest.Test(t, func(t *testing.T) {
			db := txmem.New()
			open := func(server string) *recipes.Client {
				backend := db.Backend()
				backend.Failovers = &txstore.Failovers{}
				backend.Failovers.Observe(server)
				c, err := txstore.NewClient(backend, nil)
				require.NoError(t, err)
				t.Cleanup(func() { _ = c.Close() })
				return c
			}
			addWaiter(t, open("old primary"))()
			failover, restarted := uint64(time.Now().UnixMicro()), open(server)
			hold, err := poll(t.Context(), restarted, "run", time.Hour)
			if errors.Is(err, detach.ErrWaiting) {
				hold, err = poll(t.Context(), restarted, "run", time.Hour)
			}
			require.NoError(t, err)
			require.Equal(t, server == "new primary", hold.Key.Token() >= failover)
		})
	}
}

// A faultyLink delays requests, loses them or their replies, and delivers some writes again much later.
type faultyLink struct {
	mu     sync.Mutex
	random *rand.Rand
	late   sync.WaitGroup
}

func (l *faultyLink) roll(n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.random.IntN(n)
}

func (l *faultyLink) pause(limit time.Duration) { time.Sleep(time.Duration(l.roll(int(limit)))) }

func (l *faultyLink) intercept(ctx context.Context, _ string, write bool, send func(context.Context) (any, error)) (any, error) {
	l.pause(20 * time.Millisecond)
	fault := l.roll(40)
	if fault < 2 && write {
		l.late.Go(func() {
			l.pause(3 * time.Second)
			_, _ = send(context.Background())
		})
	}
	if fault == 0 {
		return nil, errors.New("the request was lost")
	}
	result, err := send(ctx)
	l.pause(20 * time.Millisecond)
	if fault == 2 {
		return nil, errors.New("the reply was lost")
	}
	return result, err
}

// TestDetachedWaitersUnderFaults runs callers whose requests time out, overlap and reach random replicas. No hold may overlap
// another, or end before its release.
func TestDetachedWaitersUnderFaults(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			db, link := txmem.New(), &faultyLink{random: rand.New(rand.NewPCG(seed, 0))}
			defer link.late.Wait()
			replicas := make([]*recipes.Client, 3)
			for i := range replicas {
				backend := db.Backend()
				backend.Ops = txtest.Intercept(backend.Ops, link.intercept)
				var err error
				replicas[i], err = txstore.NewClient(backend, nil)
				require.NoError(t, err)
				defer replicas[i].Close()
			}
			var callers sync.WaitGroup
			var section sync.Mutex
			var lastToken uint64
			for caller := range 4 {
				callers.Go(func() {
					for round := range 8 {
						key := acquireThroughFaults(t.Context(), link, replicas, fmt.Sprint(caller, "-", round))
						if !assert.True(t, section.TryLock(), "seed %d: two holders", seed) {
							return
						}
						assert.Greater(t, key.Token(), lastToken, "seed %d", seed)
						lastToken = key.Token()
						link.pause(4 * time.Second)
						_, err := replicas[0].RenewDetached(t.Context(), key, time.Minute)
						assert.NoError(t, err, "seed %d", seed)
						section.Unlock()
						_, err = replicas[1].ReleaseDetached(t.Context(), key)
						assert.NoError(t, err, "seed %d", seed)
					}
				})
			}
			callers.Wait()
		})
	}
}

// acquireThroughFaults polls until it has the lock. Some calls have a twin that withdraws the waiter.
func acquireThroughFaults(ctx context.Context, link *faultyLink, replicas []*recipes.Client, id string) recipes.HoldKey {
	var twins sync.WaitGroup
	defer twins.Wait()
	for ; ; link.pause(100 * time.Millisecond) {
		if link.roll(4) == 0 {
			twins.Go(func() {
				_, _ = poll(ctx, replicas[link.roll(len(replicas))], id, time.Duration(link.roll(int(time.Second))))
			})
		}
		limited, cancel := context.WithTimeout(ctx, time.Duration(link.roll(int(4*time.Second))))
		hold, err := poll(limited, replicas[link.roll(len(replicas))], id, time.Hour)
		cancel()
		if err == nil {
			return hold.Key
		}
	}
}
