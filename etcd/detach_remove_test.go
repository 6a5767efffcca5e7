package etcd_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestRemoveIdle(t *testing.T) {
	runAlone(t, map[string]func(*testing.T, *bareDriver, *etcdtest.Server){
		"RevokesInTheBackground": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			rival, returned := d.connectRival(), make(chan struct{})
			e := d.create()
			require.NoError(t, rival.session.Close(d.ctx))
			rival.takeSent()
			rival.inject(methodRevoke, after(func() { testwait.Await(t, returned, "RemoveIdle to return") }))
			require.NoError(t, rival.release(e))
			close(returned)
			require.NoError(t, rival.store.Close())
			rival.requireSent("Txn", "LeaseRevoke")
			require.Empty(t, keys(t, server, d.root))
			require.ErrorIs(t, d.release(e), driver.ErrGone)
			require.ErrorIs(t, d.release(driver.Entry{Queue: e.Queue, ID: e.ID}), driver.ErrGone)
		},
		"Inbox": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			notice, _, err := d.session.Enter(d.ctx, driver.Queue{Space: driver.SpaceInbox, Name: e.Session}, []byte("{}"))
			require.NoError(t, err)
			d.takeSent()
			require.ErrorIs(t, d.release(e), driver.ErrConflict)
			late := d.takeSent()[0]
			require.NoError(t, d.renew(e, time.Hour))
			d.replay(late)
			d.only()
			require.NoError(t, d.session.Leave(d.ctx, notice))
			require.NoError(t, d.release(e))
		},
		"Version": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			require.NoError(t, d.renew(e, time.Hour))
			require.ErrorIs(t, d.finder().RemoveIdle(d.ctx, e), driver.ErrConflict)
			require.NoError(t, d.finder().RemoveIdle(d.ctx, d.only()))
		},
		"OrdinaryEntry": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			require.ErrorIs(t, d.release(d.enter()), driver.ErrConflict)
			d.only()
		},
		"LostReply": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			d.inject(methodTxn, loseReply())
			require.NoError(t, d.release(e))
			d.requireLeases(0)
		},
		"Duplicate": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			d.inject(methodTxn, duplicate)
			require.ErrorIs(t, d.release(e), driver.ErrGone)
			d.requireLeases(0)
		},
		"MistakenKey": func(t *testing.T, d *bareDriver, _ *etcdtest.Server) {
			e := d.create()
			d.inject(methodTxn, loseReply())
			require.ErrorIs(t, d.release(driver.Entry{Queue: e.Queue, ID: e.ID, Revision: e.Revision + 1}), driver.ErrGone)
			require.ErrorIs(t, d.release(driver.Entry{Queue: driver.Queue{Space: driver.SpaceLock, Name: "other"}, ID: e.ID}), driver.ErrGone)

			left := d.enterDetachable() // its session is idle, but alive
			require.NoError(t, d.session.Leave(d.ctx, left))
			require.ErrorIs(t, d.release(left), driver.ErrGone)
			d.requireLeases(1)
			d.only()
		},
	})
}

func TestAdvanceIgnoresRenewalsOfADetachedEntry(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	d := newBareDriver(t, server.Addr())
	waiter := d.connectRival()
	for _, contended := range []bool{false, true} { // the second wait uses the watches of handoff.go
		holder := d.create()
		if contended {
			for range 4 { // too many to watch all deletions
				d.enter()
			}
		}
		own, _, err := waiter.session.Enter(d.ctx, jobQueue, []byte("{}"))
		require.NoError(t, err)
		require.NoError(t, d.renew(holder, time.Hour)) // before the watch
		waiter.takeSent()
		read, done := make(chan struct{}), make(chan *driver.Entry, 1)
		waiter.inject(methodRange, func(send func() error, _ any) error {
			defer close(read)
			return send()
		})
		go func() {
			next, err := waiter.session.(driver.Advancer).Advance(d.ctx, own, holder)
			assert.NoError(t, err)
			done <- next
		}()
		testwait.Await(t, read, "the waiter to check its predecessor")
		for range 10 {
			require.NoError(t, d.renew(holder, time.Hour))
		}
		waiter.requireSent("Range")
		require.Empty(t, done)
		require.NoError(t, d.release(holder))
		require.Equal(t, contended, receive(t, done, "the handoff") != nil)
		if !contended {
			waiter.requireSent("Range")
		}
		require.NoError(t, waiter.session.Leave(d.ctx, own))
	}
}
