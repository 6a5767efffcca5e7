package etcd_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes/driver"
)

func keepalives(server *etcdtest.Server) int { return server.Calls()["LeaseKeepAlive"] }

func TestRenewDetachedEntry(t *testing.T) {
	runAlone(t, map[string]func(*testing.T, *bareDriver, *etcdtest.Server){
		"SameTTL": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			e := d.create()
			d.takeSent()
			// The read waits for the keepalive, so they must be concurrent.
			d.inject(methodRange, after(func() { eventually(t, "the keepalive", func() bool { return keepalives(server) == 1 }) }))
			for i := range 3 {
				require.NoError(t, d.renew(e, time.Hour))
				d.requireSent("Range", "Txn")
				require.Equal(t, i+1, keepalives(server))
			}
			require.Contains(t, string(d.only().Value), `"n":1`)
		},
		"AfterAWait": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.enterDetachable()
			d.takeSent()
			require.NoError(t, d.detacher().Extend(d.ctx, e, e.Value, time.Hour, 0))
			require.NoError(t, d.renew(e, time.Hour))
			d.requireLeases(1)
			d.requireSent("LeaseGrant", "Txn", "Range", "Txn")
		},
		"OtherTTL": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			for _, ttl := range []time.Duration{2 * time.Hour, time.Hour, time.Second} {
				require.NoError(t, d.renew(e, ttl))
				require.EqualValues(t, 7200, d.grantedTTL())
				require.Greater(t, d.remaining(), 115*time.Minute)
			}
			d.requireLeases(1)
		},
		"FirstLeaseNotRevoked": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			d.inject(methodRevoke, refuse(errNotRetried))
			require.NoError(t, d.renew(e, 2*time.Hour))
			d.requireLeases(2)
			require.NoError(t, d.renew(e, time.Hour))
			require.EqualValues(t, 7200, d.grantedTTL())
		},
		"LongerThanAnnounced": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			found, err := d.finder().FindEntry(d.ctx, jobQueue, d.create().ID, time.Hour)
			require.NoError(t, err)
			require.NoError(t, d.detacher().Extend(d.ctx, found, found.Value, 2*time.Hour, 0))
			require.EqualValues(t, 7200, d.grantedTTL())
		},
		"RetryRenewsAgain": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			found, err := d.finder().FindEntry(d.ctx, jobQueue, d.create().ID, time.Hour)
			require.NoError(t, err)
			d.inject(methodTxn, refuse(errReplyLost))
			require.Error(t, d.detacher().Extend(d.ctx, found, found.Value, time.Hour, 0))
			require.NoError(t, d.detacher().Extend(d.ctx, found, found.Value, time.Hour, 0))
			require.Equal(t, 2, keepalives(server))
		},
		"Ended": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			d.remove(e.ID) // the lease can still be renewed
			require.ErrorIs(t, d.renew(e, time.Hour), driver.ErrGone)
			require.ErrorIs(t, d.detacher().Extend(d.ctx, e, e.Value, time.Hour, 0), driver.ErrConflict)
			require.Empty(t, d.list())
		},
		"WrittenByTheLastRelease": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.enterDetachable()
			d.extendAsReleased(3600, time.Now().Add(time.Hour))
			lease := d.lease()
			d.takeSent()
			require.NoError(t, d.renew(e, time.Hour))
			d.requireSent("Range", "LeaseTimeToLive", "Txn")
			require.Equal(t, lease, d.lease())
			require.NoError(t, d.release(e))
			require.Empty(t, d.list())
		},
		"AfterARestart": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			e := d.create()
			require.NoError(t, d.renew(e, time.Hour))
			d.elect(server)
			require.NoError(t, d.renew(e, time.Hour))
			require.NoError(t, d.renew(e, time.Minute))
		},
	})
}

func TestFirstLeaseIsGrantedOnce(t *testing.T) {
	tests := map[string]func(*testing.T, *bareDriver, *etcdtest.Server){
		"Duplicate": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.enterDetachable()
			d.inject(methodGrant, duplicate)
			require.NoError(t, d.detacher().Extend(d.ctx, e, e.Value, time.Hour, 0))
			require.Greater(t, d.remaining(), 55*time.Minute)
			d.requireLeases(1)
		},
		"LateRevocation": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.enterDetachable()
			d.inject(methodGrant, loseReply())
			d.inject(methodRevoke, refuse(errNotRetried))
			d.takeSent()
			require.Error(t, d.detacher().Extend(d.ctx, e, e.Value, time.Hour, 0))
			d.requireLeases(1)
			revocation := d.takeSent()[1]
			require.Equal(t, methodRevoke, revocation.method)
			require.NoError(t, d.detacher().Extend(d.ctx, e, e.Value, time.Hour, 0))
			d.replay(revocation)
			d.only()
			d.requireLeases(1)
		},
	}
	runAlone(t, tests)
}

func (d *bareDriver) hasUntilKey(e driver.Entry) bool {
	d.t.Helper()
	resp, err := d.admin.Get(d.ctx, d.root+"/session/"+e.Session+".until")
	require.NoError(d.t, err)
	return resp.Count > 0
}

func TestDetachedEntryWithoutSpace(t *testing.T) {
	runAlone(t, map[string]func(*testing.T, *bareDriver, *etcdtest.Server){
		"SameTTL": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			e := d.create()
			fillQuota(t, d.admin)
			require.NoError(t, d.renew(e, time.Hour))
			require.Equal(t, 1, keepalives(server))
			require.False(t, d.hasUntilKey(e))
			require.NoError(t, d.release(e))
			d.requireLeases(0)
		},
		"ShorterTTL": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			d.create()
			fillQuota(t, d.admin)
			d.inject(methodTTL, reportTTL(10))
			require.NoError(t, d.extend(time.Minute))
			require.Equal(t, 1, keepalives(server))
			require.False(t, d.hasUntilKey(d.only()))
			require.NoError(t, d.detacher().Remove(d.ctx, d.only()))
			d.requireLeases(0)
		},
		"LongerTTL": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			fillQuota(t, d.admin)
			err := d.renew(e, 2*time.Hour)
			require.ErrorIs(t, err, driver.ErrRefused)
			require.ErrorIs(t, err, rpctypes.ErrNoSpace)
			require.True(t, d.hasUntilKey(e))
		},
		"NotDetached": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.enterDetachable()
			fillQuota(t, d.admin)
			require.ErrorIs(t, d.detacher().Extend(d.ctx, e, e.Value, time.Second, 0), driver.ErrRefused)
		},
		"RemovedMeanwhile": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			fillQuota(t, d.admin)
			d.inject(methodDelete, after(func() { d.remove(e.ID) }))
			require.ErrorIs(t, d.renew(e, time.Hour), driver.ErrConflict)
		},
		"LeaseEndedMeanwhile": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			fillQuota(t, d.admin)
			revoke(t, d.admin, fmt.Sprintf("%x", int64(d.lease())))
			require.ErrorIs(t, d.detacher().Extend(d.ctx, e, e.Value, time.Hour, 0), driver.ErrConflict)
		},
		"UntilKeyNotDeleted": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			fillQuota(t, d.admin)
			d.inject(methodDelete, refuse(errReplyLost))
			require.Error(t, d.renew(e, time.Hour))
		},
		"AppliedDespiteTheError": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			d.inject(methodTxn, func(send func() error, _ any) error {
				require.NoError(t, send())
				return rpctypes.ErrGRPCNoSpace
			})
			require.ErrorIs(t, d.renew(e, 2*time.Hour), driver.ErrConflict)
		},
		"AllTransactionsRejected": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) { // as by etcd 3.4.16
			e := d.create()
			d.inject(methodTxn, refuse(rpctypes.ErrGRPCNoSpace), refuse(rpctypes.ErrGRPCNoSpace))
			require.ErrorIs(t, d.release(e), driver.ErrConflict)
			require.NoError(t, d.detacher().Remove(d.ctx, e))
			require.Empty(t, d.list())
			d.requireLeases(0)
		},
	})
}

func TestRenewDetachedEntryAfterLeaderFails(t *testing.T) {
	t.Parallel()
	cluster := etcdtest.StartCluster(t, 3)
	leader := cluster.Leader(t)
	follower := cluster.Members[slices.IndexFunc(cluster.Members, func(m *etcdtest.Server) bool { return m != leader })]
	d := newBareDriver(t, follower.Addr())
	e := d.create()
	require.NoError(t, d.renew(e, time.Hour)) // leaves an idle stream
	leader.Stop()
	cluster.Leader(t)
	eventually(t, "a renewal", func() bool { return d.renew(e, time.Hour) == nil })
	require.NoError(t, d.renew(e, time.Minute))
	require.False(t, d.reaps(later, 0))
	require.Greater(t, d.remaining(), 55*time.Minute)
}
