package etcd_test

import (
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes/driver"
)

const detachableMark = driver.DetachableMark + "0123abcd"

// runAlone is like runBare, but gives each test its own server.
func runAlone(t *testing.T, tests map[string]func(*testing.T, *bareDriver, *etcdtest.Server)) {
	t.Parallel()
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := startSmallServer(t)
			d := newBareDriver(t, server.Addr())
			d.takeSent()
			test(t, d, server)
		})
	}
}

func (d *bareDriver) creator() detach.Creator   { return d.store.(detach.Creator) }
func (d *bareDriver) finder() detach.Finder     { return d.store.(detach.Finder) }
func (d *bareDriver) detacher() driver.Detacher { return d.store.(driver.Detacher) }

func creation() detach.Creation {
	return detach.Creation{Queue: jobQueue, Mark: detachableMark, Value: []byte(`{"n":0}`), TTL: time.Hour}
}

// create adds a detached entry that lasts for an hour.
func (d *bareDriver) create() driver.Entry {
	d.t.Helper()
	e, err := d.creator().CreateEntry(d.ctx, creation())
	require.NoError(d.t, err)
	return e
}

func (d *bareDriver) enterDetachable() driver.Entry {
	d.t.Helper()
	own, _, err := d.session.(driver.DetachableEnterer).EnterDetachable(d.ctx, jobQueue, []byte(`{"n":0}`), detachableMark)
	require.NoError(d.t, err)
	return own
}

// extendAsReleased sends the requests with which 28c0d92a extends the queue's only entry, and stores the given expiry. If
// seconds is 0, it keeps the lease.
func (d *bareDriver) extendAsReleased(seconds int64, until time.Time) {
	d.t.Helper()
	e, old := d.only(), d.lease()
	status, err := d.admin.Get(d.ctx, d.root)
	require.NoError(d.t, err)
	lease := old
	if seconds > 0 {
		granted, err := d.admin.Grant(d.ctx, seconds)
		require.NoError(d.t, err)
		lease = granted.ID
	}
	value := fmt.Sprintf(`{"etcd_term":%d,"etcd_until":%d,"n":0}`, status.Header.RaftTerm, until.UnixMilli())
	_, err = d.admin.Txn(d.ctx).Then(clientv3.OpPut(d.key(e.ID), value, clientv3.WithLease(lease)),
		clientv3.OpPut(d.root+"/session/"+e.Session, "", clientv3.WithLease(lease))).Commit()
	require.NoError(d.t, err)
	if lease != old {
		_, err = d.admin.Revoke(d.ctx, old)
		require.NoError(d.t, err)
	}
}

// renew extends an entry as package recipes does.
func (d *bareDriver) renew(e driver.Entry, ttl time.Duration) error {
	found, err := d.finder().FindEntry(d.ctx, e.Queue, e.ID, ttl)
	if err != nil {
		return err
	}
	return d.detacher().Extend(d.ctx, found, []byte(`{"n":1}`), ttl, 0)
}

// release removes an entry of which it knows only what a hold's key contains.
func (d *bareDriver) release(e driver.Entry) error {
	return d.finder().RemoveIdle(d.ctx, driver.Entry{Queue: e.Queue, ID: e.ID, Revision: e.Revision})
}

func (d *bareDriver) only() driver.Entry {
	d.t.Helper()
	entries := d.list()
	require.Len(d.t, entries, 1)
	return entries[0]
}

// requireSent requires the methods of the unary requests since the last call of takeSent.
func (d *bareDriver) requireSent(want ...string) {
	d.t.Helper()
	var methods []string
	for _, r := range d.takeSent() {
		methods = append(methods, path.Base(r.method))
	}
	require.Equal(d.t, want, methods)
}

// requireLeases waits for the background requests, and requires n leases besides the session's.
func (d *bareDriver) requireLeases(n int) {
	d.t.Helper()
	etcd.AwaitCleanups(d.store)
	leases, err := d.admin.Leases(d.ctx)
	require.NoError(d.t, err)
	require.Len(d.t, leases.Leases, n+1)
}

// receive returns the next value of a buffered channel.
func receive[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	eventually(t, what, func() bool { return len(c) > 0 })
	return <-c
}
