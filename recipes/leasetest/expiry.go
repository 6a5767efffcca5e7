package leasetest

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
)

// RunNeverShortens tests the promise of [driver.VariableTTL] on a store that expires leases itself: no request moves the
// expiry of the caller's lease earlier, and a TTL can be as long as 30 days.
func RunNeverShortens(t *testing.T, leaser driver.Leaser) {
	const day = 24 * time.Hour
	variable, ok := leaser.(driver.VariableTTL)
	require.True(t, ok && variable.VariableTTL(), "the driver does not implement driver.VariableTTL")
	ctx, request := testwait.Context(t), driver.Lease{Name: "never-shortens/" + rand.Text(), ID: rand.Text(), Value: []byte("{}")}
	requireLeft := func(lease driver.Lease, want time.Duration, after string) {
		t.Helper()
		testwait.Eventually(t, "the lease to last for "+want.String()+" after "+after, func() bool { // Redlock waits only for a majority
			leases, err := leaser.List(ctx, driver.Scope{Name: lease.Name})
			return err == nil && len(leases) == 1 && leases[0].Token == lease.Token && (leases[0].Left-want).Abs() < 10*time.Minute
		})
	}

	lease, err := leaser.Acquire(ctx, request, day)
	require.NoError(t, err)
	require.NoError(t, leaser.Renew(ctx, lease, time.Hour))
	requireLeft(lease, day, "a shorter renewal")
	require.NoError(t, leaser.Renew(ctx, lease, 30*day))
	requireLeft(lease, 30*day, "a longer renewal")
	again, err := leaser.Acquire(ctx, request, time.Hour)
	require.NoError(t, err)
	requireLeft(lease, 30*day, "a shorter acquisition by the holder")
	require.NoError(t, leaser.Release(ctx, again))

	testwait.Eventually(t, "the next holder to acquire the lease", func() bool {
		request.ID = rand.Text()
		lease, err = leaser.Acquire(ctx, request, time.Hour)
		return err == nil
	})
	requireLeft(lease, time.Hour, "a change of holder")
	require.NoError(t, leaser.Release(ctx, lease))
}
