package etcd_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes/driver"
)

// swap replaces old with value, or deletes it if value is "".
func (d *bareDriver) swap(old driver.Entry, value string) (driver.Entry, error) {
	old.Queue = jobRegister
	if value == "" {
		return d.store.Swap(d.ctx, old, nil)
	}
	return d.store.Swap(d.ctx, old, []byte(value))
}

func (d *bareDriver) mustSwap(old driver.Entry, value string) driver.Entry {
	d.t.Helper()
	entry, err := d.swap(old, value)
	require.NoError(d.t, err)
	return entry
}

// register returns the register's entry, or the zero Entry.
func (d *bareDriver) register() driver.Entry {
	d.t.Helper()
	entries, err := d.store.List(d.ctx, driver.Scope{Space: jobRegister.Space, Name: jobRegister.Name})
	require.NoError(d.t, err)
	return append(entries, driver.Entry{})[0]
}

// finishWithoutTombstone deletes the register as a worker does whose role is restricted to some names.
func (d *bareDriver) finishWithoutTombstone() {
	d.t.Helper()
	old := d.register()
	d.inject(methodTxn, refuse(rpctypes.ErrGRPCPermissionDenied))
	d.mustSwap(old, "")
}

// advance commits n unrelated changes.
func (d *bareDriver) advance(n int) {
	d.t.Helper()
	for range n {
		_, err := d.admin.Put(d.ctx, "/elsewhere", "")
		require.NoError(d.t, err)
	}
}

// compact discards all revisions so far.
func (d *bareDriver) compact() {
	d.t.Helper()
	resp, err := d.admin.Put(d.ctx, "/elsewhere", "")
	require.NoError(d.t, err)
	_, err = d.admin.Compact(d.ctx, resp.Header.Revision, clientv3.WithCompactPhysical())
	require.NoError(d.t, err)
}

// dropAfter returns a fault that calls f, and fails without sending the request.
func dropAfter(f func()) fault {
	return func(func() error, any) error {
		f()
		return errReplyLost
	}
}

// TestInterruptedSwap cuts off a write, as a client does that leaves its member.
func TestInterruptedSwap(t *testing.T) {
	runBare(t, map[string]func(*testing.T, *bareDriver){
		"NeverArrived": func(t *testing.T, d *bareDriver) {
			d.inject(methodTxn, refuse(errReplyLost), refuse(rpctypes.ErrGRPCNoLeader))
			require.Equal(t, d.mustSwap(driver.Entry{}, "new").Revision, d.register().Revision)
		},
		"AppliedAndOverwritten": func(t *testing.T, d *bareDriver) {
			rival, old := d.connectRival(), d.mustSwap(driver.Entry{}, "old")
			var own driver.Entry
			d.inject(methodTxn, loseReply(func() {
				own = rival.register()
				rival.mustSwap(own, "rival")
			}))
			require.Equal(t, d.mustSwap(old, "new").Revision, own.Revision)
			require.Equal(t, "rival", string(d.register().Value))
		},
		"CreatedAndDeleted": func(t *testing.T, d *bareDriver) {
			rival := d.connectRival()
			d.register()
			d.inject(methodTxn, loseReply(func() { rival.mustSwap(rival.register(), "") }))
			d.mustSwap(driver.Entry{}, "new")
			require.Empty(t, d.register().ID, "the item was added twice")
		},
		"DeletedWithoutTombstone": func(t *testing.T, d *bareDriver) {
			rival := d.connectRival()
			d.register()
			d.inject(methodTxn, loseReply(rival.finishWithoutTombstone))
			d.mustSwap(driver.Entry{}, "new")
			require.Empty(t, d.register().ID, "the item was added twice")
		},
		"EveryRequestIsCutOffOnce": func(t *testing.T, d *bareDriver) {
			rival := d.connectRival()
			d.register()
			d.inject(methodTxn, loseReply(rival.finishWithoutTombstone))
			d.inject(methodTxn, loseReply())                   // the fence
			d.inject(methodTxn, deliver, loseReply())          // the second copy
			d.inject(methodTxn, deliver, deliver, loseReply()) // the search
			d.mustSwap(driver.Entry{}, "new")
			require.Empty(t, d.register().ID, "the item was added twice")
		},
		"SecondCopyIsApplied": func(t *testing.T, d *bareDriver) {
			old := d.mustSwap(driver.Entry{}, "old")
			d.inject(methodTxn, refuse(errReplyLost), loseReply())
			require.Equal(t, d.mustSwap(old, "new").Revision, d.register().Revision)
		},
		"FirstCopyArrivesLast": func(t *testing.T, d *bareDriver) {
			d.register()
			d.takeSent()
			d.inject(methodTxn, refuse(errReplyLost))
			d.mustSwap(driver.Entry{}, "new")
			first := d.takeSent()[0]
			d.connectRival().finishWithoutTombstone()
			d.replay(first)
			require.Empty(t, d.register().ID, "the item was added twice")
		},
		"FenceIsDenied": func(t *testing.T, d *bareDriver) {
			rival := d.connectRival()
			d.register()
			d.inject(methodTxn, loseReply(rival.finishWithoutTombstone), refuse(rpctypes.ErrGRPCPermissionDenied))
			_, err := d.swap(driver.Entry{}, "new")
			require.ErrorIs(t, err, errReplyLost)
			require.Empty(t, d.register().ID)
		},
		"CreatedAfterARival": func(t *testing.T, d *bareDriver) {
			rival := d.connectRival()
			d.register()
			var own driver.Entry
			d.inject(methodTxn, func(send func() error, reply any) error {
				rival.mustSwap(driver.Entry{}, "rival")
				rival.finishWithoutTombstone()
				return loseReply(func() { own = rival.register() }, rival.finishWithoutTombstone)(send, reply)
			})
			require.Equal(t, d.mustSwap(driver.Entry{}, "new").Revision, own.Revision)
			require.Empty(t, d.register().ID, "the item was added twice")
		},
		"Overtaken": func(t *testing.T, d *bareDriver) {
			rival, old := d.connectRival(), d.mustSwap(driver.Entry{}, "old")
			d.inject(methodTxn, dropAfter(func() { rival.mustSwap(rival.mustSwap(old, "rival"), "new") }))
			_, err := d.swap(old, "new")
			require.ErrorIs(t, err, driver.ErrConflict)
		},
		"OutdatedFromTheStart": func(t *testing.T, d *bareDriver) {
			rival, old := d.connectRival(), d.mustSwap(driver.Entry{}, "old")
			current := d.mustSwap(old, "current")
			d.inject(methodTxn, loseReply(func() { rival.mustSwap(current, "new") }))
			_, err := d.swap(old, "new")
			require.ErrorIs(t, err, driver.ErrConflict)
		},
		"DeletedByEitherClient": func(t *testing.T, d *bareDriver) {
			rival, old := d.connectRival(), d.mustSwap(driver.Entry{}, "old")
			d.inject(methodTxn, dropAfter(func() { rival.mustSwap(old, "") }))
			_, err := d.swap(old, "")
			require.ErrorIs(t, err, errReplyLost)
		},
		"HistoryIsCompacted": func(t *testing.T, _ *bareDriver) {
			d := newBareDriver(t, startSmallServer(t).Addr()) // the other tests need their history
			old := d.mustSwap(driver.Entry{}, "old")
			d.inject(methodTxn, loseReply(d.compact))
			_, err := d.swap(old, "new")
			require.ErrorIs(t, err, errReplyLost)
		},
		"CompactedWhileIdle": func(t *testing.T, _ *bareDriver) {
			d := newBareDriver(t, startSmallServer(t).Addr())
			d.register()
			d.compact()
			etcd.MakeIdle(d.store)
			d.inject(methodTxn, refuse(errReplyLost))
			created := d.mustSwap(driver.Entry{}, "new")
			d.takeSent()
			d.mustSwap(created, "")
			require.Len(t, d.takeSent(), 1, "a busy client needs no read")
		},
		"SecondCopyIsRefused": func(t *testing.T, d *bareDriver) {
			old := d.mustSwap(driver.Entry{}, "old")
			d.inject(methodTxn, loseReply(), refuse(rpctypes.ErrGRPCPermissionDenied), refuse(rpctypes.ErrGRPCPermissionDenied))
			_, err := d.swap(old, "")
			require.ErrorIs(t, err, errReplyLost)
		},
		"WithoutTombstones": func(t *testing.T, d *bareDriver) {
			rival := d.connectRival()
			d.register()
			d.inject(methodTxn, refuse(rpctypes.ErrGRPCPermissionDenied), loseReply(func() { rival.mustSwap(rival.register(), "") }))
			_, err := d.swap(driver.Entry{}, "new")
			require.ErrorIs(t, err, errReplyLost)
			require.Empty(t, d.register().ID)
		},
		"Batch": func(t *testing.T, d *bareDriver) {
			rival := d.connectRival()
			d.register()
			d.inject(methodTxn, loseReply(rival.finishWithoutTombstone))
			applied, err := d.store.(batch.Store).SwapBatch(d.ctx, []batch.Swap{
				{Old: driver.Entry{Queue: driver.Queue{Space: jobRegister.Space, Name: "first"}}, Value: []byte("1")},
				{Old: driver.Entry{Queue: jobRegister}, Value: []byte("2")},
			})
			require.NoError(t, err)
			require.Equal(t, []bool{true, true}, applied)
			require.Empty(t, d.register().ID, "the item was added twice")
		},
	})
}

// TestInterruptedSwapIsFoundAmongOtherWrites puts the write at each position in the requests that look for it.
func TestInterruptedSwapIsFoundAmongOtherWrites(t *testing.T) {
	t.Parallel()
	d := newBareDriver(t, etcdtest.StartInstalled(t, "--max-txn-ops", "8"))
	rival := d.connectRival()
	for earlier := range 20 {
		var old, own driver.Entry
		interrupt := func(overwrite func()) {
			d.register()
			rival.advance(earlier)
			d.inject(methodTxn, loseReply(func() { own = rival.register() }, overwrite, func() { rival.advance(20 - earlier) }))
			require.Equal(t, d.mustSwap(old, "new").Revision, own.Revision)
		}
		interrupt(rival.finishWithoutTombstone)
		require.Empty(t, d.register().ID, "the item was added twice")

		old = d.mustSwap(driver.Entry{}, "old")
		interrupt(func() { rival.mustSwap(own, "rival") })
		d.mustSwap(d.register(), "")
	}
}

func TestSwapLimitsItsRequests(t *testing.T) {
	runBare(t, map[string]func(*testing.T, *bareDriver){
		"DeletedBeforeEachAttempt": func(t *testing.T, d *bareDriver) {
			rival := d.connectRival()
			overtake := after(func() { rival.mustSwap(rival.mustSwap(driver.Entry{}, "rival"), "") })
			d.inject(methodTxn, slices.Repeat([]fault{overtake}, 32)...)
			_, err := d.swap(driver.Entry{}, "new")
			require.ErrorIs(t, err, driver.ErrConflict)
		},
		"CutOffAfterTheTimeout": func(t *testing.T, d *bareDriver) {
			store := d.openStore(time.Nanosecond)
			defer func() { require.NoError(t, store.Close()) }()
			d.takeSent()
			d.inject(methodTxn, refuse(errReplyLost), refuse(errReplyLost))
			_, err := store.Swap(d.ctx, driver.Entry{Queue: jobRegister}, []byte("new"))
			require.ErrorIs(t, err, errReplyLost)
			d.requireSent("Txn", "Txn")
		},
		"TooManyRevisionsToSearch": func(t *testing.T, d *bareDriver) {
			muchLater := func(send func() error, reply any) error {
				require.NoError(t, send())
				reply.(*pb.TxnResponse).Header.Revision += 100_000
				return nil
			}
			d.takeSent()
			d.inject(methodTxn, loseReply(), deliver, muchLater) // the first copy, the fence and the second copy
			_, err := d.swap(driver.Entry{}, "new")
			require.ErrorIs(t, err, errReplyLost)
			d.requireSent("Txn", "Txn", "Txn")
		},
	})
}

// TestSlowInterruptedCreationIsNoConflict cuts off a creation only after the request timeout, as a long election does.
func TestSlowInterruptedCreationIsNoConflict(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	const timeout = 3 * time.Second
	d := newBareDriver(t, startSmallServer(t).Addr())
	store := d.openStore(timeout)
	defer func() { require.NoError(t, store.Close()) }()
	d.inject(methodTxn, dropAfter(func() { time.Sleep(timeout) }))
	created, err := store.Swap(d.ctx, driver.Entry{Queue: jobRegister}, []byte("new"))
	require.NoError(t, err)
	require.Equal(t, created.Revision, d.register().Revision)
}
