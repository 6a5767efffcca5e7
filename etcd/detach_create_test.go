package etcd_test

import (
	"context"
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
)

func (d *bareDriver) requireOccupied(r detach.Creation) {
	d.t.Helper()
	e, err := d.creator().CreateEntry(d.ctx, r)
	require.ErrorIs(d.t, err, driver.ErrOccupied)
	require.Zero(d.t, e)
}

// requireCreated requires that e is the queue's only entry, and can be extended without a read.
func (d *bareDriver) requireCreated(e driver.Entry) {
	d.t.Helper()
	require.Equal(d.t, d.only(), e)
	require.Greater(d.t, d.remaining(), 55*time.Minute)
	require.NoError(d.t, d.detacher().Extend(d.ctx, e, []byte(`{"n":1}`), 2*time.Hour, 0))
	d.requireLeases(1)
}

func TestCreateEntry(t *testing.T) {
	runAlone(t, map[string]func(*testing.T, *bareDriver, *etcdtest.Server){
		"FreeLock": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			d.requireSent("LeaseGrant", "Txn")
			require.Equal(t, e.Session+"-11"+detachableMark, e.ID)
			require.NotEqual(t, fmt.Sprintf("%x", int64(d.lease())), e.Session, "older versions would not see that it is detached")
			all, err := d.store.List(d.ctx, driver.Scope{Prefix: true})
			require.NoError(t, err)
			require.Len(t, all, 1)
			d.requireCreated(e)
		},
		"Occupied": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			holder := d.enter()
			d.requireOccupied(creation())
			require.Equal(t, holder.ID, d.only().ID)
			d.requireLeases(0)
		},
		"Guard": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			r := creation()
			r.Guards = []driver.Entry{{}, {Queue: jobRegister}}
			written, err := d.store.Swap(d.ctx, r.Guards[1], []byte("{}"))
			require.NoError(t, err)
			d.requireOccupied(r)
			r.Guards[1] = written
			e, err := d.creator().CreateEntry(d.ctx, r)
			require.NoError(t, err)
			d.requireCreated(e)
		},
		"Vacant": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			d.enter()
			r := creation()
			r.Queue.Name, r.Vacant = "other", jobQueue
			d.requireOccupied(r)
			r.Vacant.Space = driver.SpaceWait
			_, err := d.creator().CreateEntry(d.ctx, r)
			require.NoError(t, err)
		},
		"Quiet": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			r := creation()
			r.Quiet = jobRegister
			_, err := d.creator().CreateEntry(d.ctx, r)
			require.ErrorIs(t, err, detach.ErrLate)
			d.requireSent()

			r.QuietFrom = time.Now().Add(time.Hour)
			d.inject(methodGrant, after(func() { put(t, d.admin, d.root+"/item/job/value", "{}") }))
			d.requireOccupied(r)
			e, err := d.creator().CreateEntry(d.ctx, r)
			require.NoError(t, err, "the write is earlier than this call")
			d.requireCreated(e)
		},
		"Restored": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			etcd.ObserveRevision(d.store, 1000)
			d.inject(methodRevoke, refuse(errNotRetried)) // a background revocation is not retried
			d.requireOccupied(creation())
			require.Empty(t, d.list())
			d.requireCreated(d.create())
		},
		"LeaseExpired": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			d.inject(methodTxn, refuse(rpctypes.ErrGRPCLeaseNotFound))
			d.requireOccupied(creation())
		},
		"NoSpace": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			d.inject(methodTxn, after(func() { fillQuota(t, d.admin) }))
			for range 2 { // the transaction fails, and then the grant
				e, err := d.creator().CreateEntry(d.ctx, creation())
				require.ErrorIs(t, err, rpctypes.ErrNoSpace)
				require.Zero(t, e)
			}
			d.requireLeases(0)
		},
	})
}

func TestCreateEntryPermissions(t *testing.T) {
	t.Parallel()
	t.Run("Embedded", func(t *testing.T) { testCreateEntryPermissions(t, etcdtest.Start(t).Addr()) })
	t.Run("Installed", func(t *testing.T) { testCreateEntryPermissions(t, etcdtest.StartInstalled(t)) })
}

func testCreateEntryPermissions(t *testing.T, addr string) {
	admin, ctx := newEtcdClient(t, addr), testwait.Context(t)
	put(t, admin, "/narrow/item/job/value", "{}")
	_, err := admin.RoleAdd(ctx, "narrow")
	require.NoError(t, err)
	for prefix, permission := range map[string]clientv3.PermissionType{
		"/narrow/lock/":     clientv3.PermissionType(clientv3.PermRead),
		"/narrow/lock/job/": clientv3.PermissionType(clientv3.PermReadWrite),
		"/narrow/session/":  clientv3.PermissionType(clientv3.PermReadWrite),
		"/narrow/tail/":     clientv3.PermissionType(clientv3.PermReadWrite),
	} {
		_, err = admin.RoleGrantPermission(ctx, "narrow", prefix, clientv3.GetPrefixRangeEnd(prefix), permission)
		require.NoError(t, err)
	}
	_, err = admin.UserAdd(ctx, "narrow", "secret")
	require.NoError(t, err)
	_, err = admin.UserGrantRole(ctx, "narrow", "narrow")
	require.NoError(t, err)
	enableAuth(t, admin)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Username: "narrow", Password: "secret", Logger: zap.NewNop()})
	require.NoError(t, err)
	defer client.Close()
	d := &bareDriver{t: t, ctx: ctx, store: etcd.NewStore(client, "/narrow", quiet.TTL, quiet.Timeout)}
	defer func() { require.NoError(t, d.store.Close()) }()

	readOnly, guarded := creation(), creation()
	readOnly.Queue.Name, guarded.Guards = "other", []driver.Entry{{Queue: jobRegister}}
	d.requireOccupied(readOnly)
	d.requireOccupied(guarded)
	e := d.create()
	require.NoError(t, d.renew(e, time.Hour))
	require.ErrorIs(t, d.release(e), driver.ErrDenied, "the user may not read the inbox")
	require.NoError(t, d.detacher().Remove(ctx, e))
}

func TestCreateEntryAppliesOnce(t *testing.T) {
	tests := map[string]func(*testing.T, *bareDriver, *etcdtest.Server){
		"LateAfterRelease": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			txn := d.takeSent()[1]
			d.inject(methodRevoke, refuse(errNotRetried))
			require.NoError(t, d.release(e))
			d.requireLeases(1)
			d.replay(txn)
			require.Empty(t, d.list())
		},
		"LateAfterOccupied": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			holder := d.enter()
			d.takeSent()
			d.inject(methodRevoke, refuse(errNotRetried))
			d.requireOccupied(creation())
			d.requireLeases(1)
			require.NoError(t, d.session.Leave(d.ctx, holder))
			d.replay(d.takeSent()[1])
			require.Empty(t, d.list())
		},
		"LateGrantAndTransaction": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			d.inject(methodGrant, refuse(errReplyLost))
			d.inject(methodTxn, refuse(errReplyLost))
			e := d.create()
			sent := d.takeSent()
			require.NoError(t, d.release(e))
			d.requireLeases(0)
			d.replay(sent[0])
			d.replay(sent[slices.IndexFunc(sent, func(r sentRequest) bool { return r.method == methodTxn })])
			require.Empty(t, d.list())
		},
		"RemovedBeforeTheRetry": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			d.inject(methodTxn, loseReply(func() { d.remove("") }))
			d.requireOccupied(creation())
			require.Empty(t, d.list())
		},
		"CanceledInFlight": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			d.cancelCreation(refuse(errReplyLost))
			d.requireLeases(0)
			d.replay(d.takeSent()[1])
			require.Empty(t, d.list())
		},
		"CanceledAfterTheCommit": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.cancelCreation(loseReply())
			d.requireLeases(1)
			require.Equal(t, e.ID, d.only().ID)
			require.NoError(t, d.release(e))
		},
	}
	for _, method := range []string{methodGrant, methodTxn} {
		for name, f := range map[string]fault{"LostRequest": refuse(errReplyLost), "LostReply": loseReply(), "Duplicate": duplicate} {
			tests[name+path.Base(method)] = func(_ *testing.T, d *bareDriver, _ *etcdtest.Server) {
				d.inject(method, f)
				d.requireCreated(d.create())
			}
		}
	}
	runAlone(t, tests)
}

// cancelCreation cancels CreateEntry after f has handled its transaction.
func (d *bareDriver) cancelCreation(f fault) driver.Entry {
	d.t.Helper()
	ctx, cancel := context.WithCancel(d.ctx)
	defer cancel()
	d.inject(methodTxn, func(send func() error, reply any) error {
		defer cancel()
		return f(send, reply)
	})
	e, err := d.creator().CreateEntry(ctx, creation())
	require.Error(d.t, err)
	require.NotErrorIs(d.t, err, driver.ErrOccupied)
	require.Equal(d.t, jobQueue, e.Queue)
	require.NotEmpty(d.t, e.ID)
	return e
}

func TestFollowReportsCreatedEntries(t *testing.T) {
	t.Parallel()
	d := newBareDriver(t, etcdtest.Start(t).Addr())
	ctx, cancel := context.WithCancel(d.ctx)
	events, done := make(chan driver.Event, 100), make(chan struct{})
	go func() {
		defer close(done)
		_ = d.store.(driver.Journal).Follow(ctx, driver.Scope{Prefix: true}, driver.Position{}, func(ev driver.Event) {
			if ev.Type != driver.Reset && ev.Type != driver.Reached {
				events <- ev
			}
		})
	}()
	defer func() { cancel(); <-done }()
	next := func() driver.Event { return receive(t, events, "an event") }
	require.Equal(t, driver.Synced, next().Type)
	for name, end := range map[string]func(driver.Entry){
		"release": func(e driver.Entry) { require.NoError(t, d.release(e)) },
		"expiry":  func(driver.Entry) { revoke(t, d.admin, fmt.Sprintf("%x", int64(d.lease()))) },
	} {
		e := d.create()
		created := next()
		require.Equal(t, driver.Put, created.Type)
		require.Equal(t, e, created.Entry)
		end(e)
		ended := next()
		require.Equal(t, driver.Delete, ended.Type)
		require.Equal(t, e.ID, ended.Entry.ID)
		require.Equal(t, name == "expiry", ended.SessionOver, name)
	}
}
