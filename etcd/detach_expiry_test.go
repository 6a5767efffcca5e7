package etcd_test

import (
	"math"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// extend extends the queue's only entry.
func (d *bareDriver) extend(ttl time.Duration) error {
	return d.store.(driver.Detacher).Extend(d.ctx, d.list()[0], []byte(`{"n":1}`), ttl, 0)
}

// detach creates an entry that lasts for ttl, and closes its session.
func (d *bareDriver) detach(ttl time.Duration) {
	d.t.Helper()
	d.enter()
	require.NoError(d.t, d.extend(ttl))
	require.NoError(d.t, d.session.Close(d.ctx))
}

// editValue replaces the matches of pattern in the value of the queue's only entry.
func (d *bareDriver) editValue(pattern, replacement string) {
	e := d.list()[0]
	rewrite(d.t, d.admin, d.root, d.key(e.ID), regexp.MustCompile(pattern).ReplaceAllString(string(e.Value), replacement))
}

// remaining returns how long the queue's only entry will last.
func (d *bareDriver) remaining() time.Duration {
	d.t.Helper()
	entries := d.list()
	require.Len(d.t, entries, 1)
	return (&harness{client: d.admin}).Remaining(d.t, d.root[1:], entries[0])
}

// lease returns the lease of the queue's only entry.
func (d *bareDriver) lease() clientv3.LeaseID {
	d.t.Helper()
	return clientv3.LeaseID((&harness{client: d.admin}).stored(d.t, d.root[1:], d.only()).Lease)
}

func (d *bareDriver) grantedTTL() int64 {
	d.t.Helper()
	lease, err := d.admin.TimeToLive(d.ctx, d.lease())
	require.NoError(d.t, err)
	return lease.GrantedTTL
}

// reportTTL returns a fault that changes the remaining time in the reply to TimeToLive.
func reportTTL(seconds int64) fault {
	return func(send func() error, reply any) error {
		defer func() { reply.(*pb.LeaseTimeToLiveResponse).TTL = seconds }()
		return send()
	}
}

func TestDetachedEntryLastsAsPromised(t *testing.T) {
	runBare(t, map[string]func(*testing.T, *bareDriver){
		"ShorterThanTheSession": func(t *testing.T, d *bareDriver) {
			d.detach(5 * time.Minute)
			require.Greater(t, d.remaining(), 3*time.Minute)
		},
		"FractionOfASecond": func(t *testing.T, d *bareDriver) {
			d.detach(time.Hour + time.Millisecond)
			require.EqualValues(t, 3601, d.grantedTTL())
		},
		"DuplicatedRequest": func(t *testing.T, d *bareDriver) {
			d.detach(time.Hour)
			d.inject(methodTxn, duplicate)
			require.ErrorIs(t, d.extend(3*time.Hour), driver.ErrConflict)
			require.Greater(t, d.remaining(), 2*time.Hour)
		},
		"DeposedLeader": func(t *testing.T, d *bareDriver) {
			d.detach(time.Hour)
			d.inject(methodTTL, reportTTL(math.MaxInt64/int64(time.Second)))
			require.ErrorIs(t, d.extend(30*time.Minute), driver.ErrConflict)
			require.NoError(t, d.extend(3*time.Hour))
			require.Greater(t, d.remaining(), 2*time.Hour)
		},
		"NewLeader": func(t *testing.T, d *bareDriver) {
			d.detach(time.Hour)
			d.inject(methodTTL, reportTTL(3615), reportTTL(3615))
			require.NoError(t, d.extend(time.Hour))
			require.NoError(t, d.extend(time.Hour+10*time.Second))
			require.EqualValues(t, 3610, d.grantedTTL(), "a keepalive would take back what the leader has added")
		},
		"WrittenByAnOlderVersion": func(t *testing.T, d *bareDriver) {
			d.detach(3 * time.Hour)
			d.editValue(`"etcd_term":\d+,"etcd_until":\d+,`, "")
			require.NoError(t, d.extend(time.Second))
			require.Greater(t, d.remaining(), 2*time.Hour)
		},
		"Waiter": func(t *testing.T, d *bareDriver) {
			d.enter()
			require.NoError(t, d.store.(driver.Detacher).Extend(d.ctx, d.list()[0], []byte(`{"lapses":"2030-01-01T00:00:00Z"}`), time.Hour, 0))
			waiter := d.list()[0]
			require.Contains(t, string(waiter.Value), `"etcd_until":0,`, "after an election, it would end a waiter that was renewed")
			require.NoError(t, d.store.(detach.Keeper).KeepWaiter(d.ctx, waiter))
			require.Equal(t, waiter.Version, d.list()[0].Version)
			_, err := d.admin.Revoke(d.ctx, d.lease())
			require.NoError(t, err)
			require.ErrorIs(t, d.store.(detach.Keeper).KeepWaiter(d.ctx, waiter), driver.ErrGone)
		},
		"ReaperWithWrongClock": func(t *testing.T, d *bareDriver) {
			d.detach(time.Hour)
			d.editValue(`"etcd_until":\d+`, `"etcd_until":1`)
			_, err := d.store.(driver.Reaper).Reap(d.ctx, d.list()[0])
			require.NoError(t, err)
			require.Len(t, d.list(), 1)
		},
	})
}
