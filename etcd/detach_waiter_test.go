package etcd_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func TestWaiterCosts(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	detachtest.RunWaiterCosts(t, etcdtest.Start(t).Addr(), func(ctx context.Context, addr string) (*recipes.Client, error) {
		opts := &etcd.Options{TTL: quiet.TTL, Client: recipes.ClientOptions{ConnectTimeout: quiet.Timeout, CloseTimeout: quiet.Timeout}}
		return etcd.DialPatiently(ctx, "etcd://"+addr, opts)
	})
}

// openPair returns a client whose requests d intercepts, and another one.
func (d *bareDriver) openPair() (intercepted, other *recipes.Client) {
	intercepted, err := recipes.NewClient(d.openStore(quiet.Timeout), nil)
	require.NoError(d.t, err)
	other, err = recipes.NewClient(etcd.NewStore(d.admin, d.root, quiet.TTL, quiet.Timeout), nil)
	require.NoError(d.t, err)
	d.t.Cleanup(func() { assert.NoError(d.t, other.Close()) })
	d.t.Cleanup(func() { assert.NoError(d.t, intercepted.Close()) })
	return intercepted, other
}

func (d *bareDriver) poll(c *recipes.Client, id string, end time.Time) error {
	w := &detach.Wait{Since: time.Now(), Until: time.Now().Add(time.Hour), Poll: end}
	_, err := c.AcquireDetached(detach.WithWait(d.ctx, w), jobQueue.Name, time.Hour, &recipes.DetachedOptions{ID: id})
	return err
}

// A free lock is acquired in one transaction, so no later step can refuse it.
func TestCreationThatMustNotAcquire(t *testing.T) {
	tier.RealTime(t)
	const stall = 150 * time.Millisecond // a release counts as earlier during the first 100 ms of a call
	released := func(stalled ...string) func(*testing.T, *bareDriver, *etcdtest.Server) {
		return func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			c, other := d.openPair()
			require.NoError(t, d.poll(c, "warm", time.Now().Add(time.Hour)))
			_, _, err := other.CancelDetached(d.ctx, "warm", jobQueue.Name)
			require.NoError(t, err)
			for i, method := range stalled {
				d.inject(method, after(func() {
					time.Sleep(stall)
					if i == len(stalled)-1 {
						_, _, err := other.CancelDetached(d.ctx, "run", jobQueue.Name)
						assert.NoError(t, err)
					}
				}))
			}
			locktest.RequireLost(t, d.poll(c, "run", time.Now().Add(time.Hour)), recipes.LostBroken)
			require.NoError(t, d.poll(other, "run", time.Now().Add(time.Hour)), "a later call starts over")
		}
	}
	runAlone(t, map[string]func(*testing.T, *bareDriver, *etcdtest.Server){
		"ReleasedBeforeTheRead":     released(methodRange),
		"ReleasedBeforeTheWrite":    released(methodGrant),
		"ReleasedAfterTheLogIsRead": released(methodRange, methodGrant),
		"Overdue": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			c, _ := d.openPair()
			end := time.Now().Add(500 * time.Millisecond)
			d.inject(methodGrant, after(func() { time.Sleep(time.Until(end)) }))
			require.ErrorIs(t, d.poll(c, "run", end), detach.ErrWaiting)
			require.True(t, detach.IsWaiter(d.only().Value))
		},
		"Parked": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			c, other := d.openPair()
			locktest.Async(t.Context(), func(ctx context.Context) (recipes.FreezeResult, error) { return c.Freeze(ctx, jobQueue.Name, nil) })
			testwait.Eventually(t, "the freeze", func() bool { // Freeze also waits for the clients' caches, and the other client has none
				freezes, _ := c.Freezes(d.ctx)
				return len(freezes) > 0
			})
			require.ErrorIs(t, d.poll(other, "first", time.Now().Add(stall)), recipes.ErrFrozen)
			_, err := other.Unfreeze(d.ctx, jobQueue.Name, "")
			require.NoError(t, err)
			require.ErrorIs(t, d.poll(c, "second", time.Now().Add(500*time.Millisecond)), detach.ErrWaiting)
		},
	})
}
