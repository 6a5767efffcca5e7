package etcd_test

import (
	"math"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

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

func TestDetachedEntryLastsAsPromised(t *testing.T) {
	runBare(t, map[string]func(*testing.T, *bareDriver){
		"ShorterThanTheSession": func(t *testing.T, d *bareDriver) {
			d.detach(5 * time.Minute)
			require.Greater(t, d.remaining(), 3*time.Minute)
		},
		"FractionOfASecond": func(t *testing.T, d *bareDriver) {
			d.detach(time.Hour + time.Millisecond)
			kv := (&harness{client: d.admin}).stored(t, d.root[1:], d.list()[0])
			lease, err := d.admin.TimeToLive(d.ctx, clientv3.LeaseID(kv.Lease))
			require.NoError(t, err)
			require.EqualValues(t, 3601, lease.GrantedTTL)
		},
		"DuplicatedRequest": func(t *testing.T, d *bareDriver) {
			d.detach(time.Hour)
			d.inject(methodTxn, func(send func() error, _ any) error {
				require.NoError(t, send())
				return send()
			})
			require.ErrorIs(t, d.extend(3*time.Hour), driver.ErrConflict)
			require.Greater(t, d.remaining(), 2*time.Hour)
		},
		"DeposedLeader": func(t *testing.T, d *bareDriver) {
			d.detach(time.Hour)
			d.inject(methodTTL, func(send func() error, reply any) error {
				defer func() { reply.(*pb.LeaseTimeToLiveResponse).TTL = math.MaxInt64 / int64(time.Second) }()
				return send()
			})
			require.ErrorIs(t, d.extend(3*time.Hour), driver.ErrConflict)
			require.NoError(t, d.extend(3*time.Hour))
			require.Greater(t, d.remaining(), 2*time.Hour)
		},
		"WrittenByAnOlderVersion": func(t *testing.T, d *bareDriver) {
			d.detach(3 * time.Hour)
			d.editValue(`"etcd_term":\d+,"etcd_until":\d+,`, "")
			require.NoError(t, d.extend(time.Second))
			require.Greater(t, d.remaining(), 2*time.Hour)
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
