package txtest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func testLeaseIsNeverShortened(t *testing.T, e env) {
	e.withBackend(t, e.name, func(_ context.Context, b txstore.Backend) { leasetest.RunNeverShortens(t, b.Leaser) })
}

// testSessionIsNeverShortened checks that a renewal can extend a session and its joint lease, but shortens neither.
func testSessionIsNeverShortened(t *testing.T, e env) {
	e.withBackend(t, e.name, func(ctx context.Context, b txstore.Backend) {
		const session, day = "0123456789abcdef", 24 * time.Hour
		require.NoError(t, b.Ops.OpenSession(ctx, session, time.Hour))
		_, err := b.Ops.Enter(ctx, txstore.Enter{
			Session: session, Sequence: 1, ID: session + "-1", Value: []byte("{}"), Queue: driver.Queue{Space: driver.SpaceLock, Name: lockName},
		})
		require.NoError(t, err)
		for _, step := range []struct{ ttl, want time.Duration }{{day, day}, {time.Second, day}, {30 * day, 30 * day}, {time.Second, 30 * day}} {
			renewal, err := b.Ops.Renew(ctx, session, step.ttl)
			require.NoError(t, err)
			require.Empty(t, renewal.Lost)
			require.InDelta(t, step.want.Minutes(), renewal.Next.Minutes(), 10, "the session after a renewal for %v", step.ttl)
			leases, err := b.Leaser.List(ctx, driver.Scope{Name: lockName})
			require.NoError(t, err)
			require.Len(t, leases, 1)
			require.InDelta(t, step.want.Minutes(), leases[0].Left.Minutes(), 10, "the lease after a renewal for %v", step.ttl)
		}
		_, done, err := b.Ops.EndSession(ctx, session, false)
		require.NoError(t, err)
		require.True(t, done)
	})
}

// testAdaptiveTTL checks that a session takes a new TTL while it holds a lock.
func testAdaptiveTTL(t *testing.T, e env) {
	tier.RealTime(t)
	c := e.OpenWith(t, recipetest.Options{Root: e.Root, TTL: 16 * time.Second}, func(_ *txstore.Backend, o *recipes.LeaseOptions) {
		o.MaxTTL, o.Client.RenewalsPerTTL = time.Hour, 16
	})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	hold := locktest.Lock(t, lockers(t, c)["exclusive"].Lock)
	require.Less(t, inspect(t, c).Entries[0].TTL, time.Hour)
	c.SetTargetTTL(time.Hour)
	testwait.Eventually(t, "the entry to show the new TTL", func() bool { return inspect(t, c).Entries[0].TTL == time.Hour })
	require.Greater(t, time.Until(hold.Deadline()), 45*time.Minute)
	e.withBackend(t, e.name, func(ctx context.Context, b txstore.Backend) {
		leases, err := b.Leaser.List(ctx, driver.Scope{Name: lockName})
		require.NoError(t, err)
		require.Len(t, leases, 1)
		require.Greater(t, leases[0].Left, time.Until(hold.Deadline()))
	})
	require.Equal(t, hold.SessionID(), c.SessionID())
	locktest.Unlock(t, hold)
}
