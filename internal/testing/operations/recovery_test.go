package operations_test

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testFailover moves a waiter to the new primary, while the old one grants the lock to the waiter behind it.
func testFailover(t *testing.T, d database) {
	const ttl = 10 * time.Second
	link, url := d.link(t)
	first, moved, last := dial(t, d.url, ttl), dial(t, url, ttl), dial(t, d.url, ttl)
	addr, promote := d.replica()
	first.put(t, "replicated")
	hold := locktest.Lock(t, first.mutex(t, "ledger").Lock)
	onNew := locktest.Async(t.Context(), moved.mutex(t, "ledger").Lock)
	suite.WaitForEntries(t, first.Client, "ledger", 2)
	onOld := locktest.Async(t.Context(), last.mutex(t, "ledger").Lock)
	suite.WaitForEntries(t, first.Client, "ledger", 3)
	promote()
	link.Retarget(addr)
	link.Cut()
	locktest.Unlock(t, hold)
	require.Less(t, onOld.Granted(t).Token(), onNew.Granted(t).Token())
	require.Equal(t, "replicated", locktest.Lock(t, moved.queue(t).Take).ID())
}

// testFailoverAfterBreak is like testFailover, but an operator removes the waiters from the old primary. They reach the front
// on the new one before their next renewal.
func testFailoverAfterBreak(t *testing.T, d database) {
	const ttl = 10 * time.Minute
	ctx, c := testwait.Context(t), dial(t, d.url, ttl)
	link, url := d.link(t)
	addr, promote := d.replica()
	shared, err := dial(t, url, ttl).RWMutex("shared", nil)
	require.NoError(t, err)
	var holds []*recipes.Hold
	granted := map[string]func(testing.TB) *recipes.Hold{}
	for name, lock := range map[string]func(context.Context) (*recipes.Hold, error){
		"exclusive": dial(t, url, ttl).mutex(t, "exclusive").Lock, "shared": shared.RLock,
	} {
		holds = append(holds, locktest.Lock(t, c.mutex(t, name).Lock))
		granted[name] = locktest.Async(t.Context(), lock).Granted
		suite.WaitForEntries(t, c.Client, name, 2)
	}
	link.Refuse()
	link.Cut()
	for _, hold := range holds {
		locktest.Unlock(t, hold)
	}
	promote()
	onOld := map[string]uint64{}
	for name := range granted {
		lock, err := c.Inspect(ctx, name)
		require.NoError(t, err)
		require.NoError(t, c.BreakNow(ctx, name, lock.Entries[0], "stuck"))
		onOld[name] = locktest.Lock(t, c.mutex(t, name).Lock).Token()
	}
	link.Retarget(addr)
	link.Resume()
	for name, onNew := range granted {
		require.Less(t, onOld[name], onNew(t).Token(), name)
	}
}

// testLossInOutage checks that the history tells a lost lock from a released one, although it was cut off in both cases.
func testLossInOutage(t *testing.T, d database) {
	c := dial(t, d.url, 0)
	link, url := d.link(t)
	history, _ := recipetest.Follow(t, dial(t, url, 0), recipes.Position{})
	released := locktest.Lock(t, c.mutex(t, "released").Lock)
	locktest.Lock(t, dial(t, url, 6*time.Second).mutex(t, "lost").Lock)
	testwait.Eventually(t, "the holds", func() bool { return len(history.Holds("lost")) == 1 })
	link.Refuse()
	link.Cut()
	locktest.Unlock(t, released)
	suite.WaitForEntries(t, c.Client, "lost", 0)
	link.Resume()
	testwait.Eventually(t, "the loss", func() bool { return history.Holds("lost")[0].End == recipes.EndSession })
	require.NotEqual(t, recipes.EndSession, history.Holds("released")[0].End)
}

// testLossInRestore checks that the history reports a lock that a backup lacks as lost, and no other.
func testLossInRestore(t *testing.T, d database) {
	c := dial(t, d.url, 0)
	link, url := d.link(t)
	follower := dial(t, url+"?poll=10ms", 0) // so that the poll of leases fails first, which restarts the whole watch
	history, _ := recipetest.Follow(t, follower, recipes.Position{})
	locktest.Lock(t, c.mutex(t, "kept").Lock)
	released := locktest.Lock(t, c.mutex(t, "released").Lock)
	restore := d.dump()
	locktest.Lock(t, dial(t, d.url, 0).mutex(t, "lost").Lock)
	testwait.Eventually(t, "the holds", func() bool { return len(history.Holds("lost")) == 1 })
	link.Refuse()
	link.Cut()
	restore()
	locktest.Unlock(t, released)
	link.Resume()
	testwait.Eventually(t, "the loss", func() bool { return history.Holds("lost")[0].End == recipes.EndSession })
	require.NotEqual(t, recipes.EndSession, history.Holds("released")[0].End)
	require.Empty(t, history.Holds("kept")[0].End)
}

func testFullStore(t *testing.T, d database) {
	fill := d.limit()
	c, ctx := dial(t, d.url, 0), testwait.Context(t)
	c.put(t, "before")
	confirmed, free := []string{"before"}, fill()
	for {
		var value strings.Builder
		for range 2000 {
			value.WriteString(rand.Text())
		}
		id, err := c.queue(t).Put(ctx, value.String(), nil)
		if err != nil {
			require.ErrorIs(t, err, driver.ErrRefused)
			break
		}
		confirmed = append(confirmed, id)
	}
	free()
	q := dial(t, d.url, 0).queue(t)
	require.NoError(t, locktest.Lock(t, q.Take).Return(ctx, 0))
	var delivered []string
	for range confirmed {
		item := locktest.Lock(t, q.Take)
		require.NoError(t, item.Ack(ctx))
		delivered = append(delivered, item.ID())
	}
	require.ElementsMatch(t, confirmed, delivered)
	_, err := q.TakeRemaining(ctx)
	require.ErrorIs(t, err, recipes.ErrDrained)
}

// testClockSetBack checks that both kinds of client keep their locks, and take the step off the expiries.
func testClockSetBack(t *testing.T, d database) {
	const ttl = 8 * time.Second
	c := dial(t, d.url, ttl)
	for name, lock := range map[string]recipes.Locker[*recipes.Hold]{"queued": c.mutex(t, "queued"), "plain": leaseMutex(t, d.url, "plain", ttl)} {
		hold := locktest.Lock(t, lock.Lock)
		d.stepBack(name)
		testwait.Eventually(t, "a renewal to correct the expiries", func() bool { return !d.expiresLate(name) })
		_, err := leaseMutex(t, d.url, name, 0).TryLock(t.Context())
		require.ErrorIs(t, err, recipes.ErrHeld)
		locktest.Unlock(t, hold)
	}
}
