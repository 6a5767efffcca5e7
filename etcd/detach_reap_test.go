package etcd_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/recipes/driver"
)

// later is a clock offset that exceeds the duration of an entry from create.
const later = 2 * time.Hour

// elect starts a new Raft term, and waits until the driver has reconnected.
func (d *bareDriver) elect(server *etcdtest.Server) {
	server.Restart(d.t)
	eventually(d.t, "the driver to reconnect", func() bool {
		_, err := d.store.List(d.ctx, driver.Scope{Prefix: true})
		return err == nil
	})
}

// reaps reports whether a new client removes the queue's only entry. Its own clock and the member's are ahead by the given
// amounts.
func (d *bareDriver) reaps(own, member time.Duration) bool {
	d.t.Helper()
	reaper := d.connectRival()
	etcd.SetWallClock(reaper.store, own)
	if member != 0 {
		etcd.SetMemberClock(reaper.store, time.Now().Add(member))
	}
	return reaper.reap()
}

func (d *bareDriver) reap() bool {
	d.t.Helper()
	e := d.only()
	next, err := d.store.(driver.Reaper).Reap(d.ctx, driver.Entry{Queue: e.Queue, ID: e.ID})
	if len(d.list()) == 0 {
		require.ErrorIs(d.t, err, driver.ErrGone)
		return true
	}
	require.NoError(d.t, err)
	require.Positive(d.t, next)
	return false
}

func TestOneWrongClockDoesNotEndAHold(t *testing.T) {
	runAlone(t, map[string]func(*testing.T, *bareDriver, *etcdtest.Server){
		"Reaper": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			d.create()
			require.False(t, d.reaps(later, later), "the lease decides until an election")
			d.elect(server)
			require.False(t, d.reaps(later, 0))
			require.False(t, d.reaps(0, later))
			require.True(t, d.reaps(later, later))
		},
		"SlowWriter": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			etcd.SetWallClock(d.store, -later)
			d.create()
			d.elect(server)
			require.False(t, d.reaps(0, 0))
			require.True(t, d.reaps(later, later))
		},
		"SlowMember": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			etcd.SetMemberClock(d.store, time.Now().Add(-later))
			d.create()
			d.elect(server)
			require.False(t, d.reaps(0, 0))
		},
		"SlowRenewer": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			e := d.create()
			etcd.SetWallClock(d.store, -later)
			etcd.SetMemberClock(d.store, time.Now().Add(-later))
			require.NoError(t, d.renew(e, time.Hour))
			d.elect(server)
			require.False(t, d.reaps(0, 0))
		},
		"ReaperWithoutMemberClock": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			d.create()
			d.elect(server)
			etcd.SetWallClock(d.store, later)
			etcd.SetMemberClock(d.store, time.Time{})
			require.False(t, d.reap())
		},
		"WriterWithoutMemberClock": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			etcd.SetWallClock(d.store, -later)
			etcd.SetMemberClock(d.store, time.Time{})
			e := d.create()
			d.elect(server)
			require.False(t, d.reaps(0, 0))

			require.NoError(t, d.connectRival().renew(e, time.Second)) // it must cover the first writer's promise
			d.elect(server)
			require.False(t, d.reaps(time.Minute, time.Minute))
			require.True(t, d.reaps(later, later))
		},
		"WriterOfTheLastRelease": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			d.create()
			d.extendAsReleased(0, time.Now().Add(-later)) // leaves the until key
			d.elect(server)
			require.False(t, d.reaps(0, 0))
			d.extendAsReleased(7200, time.Now().Add(-later))
			d.elect(server)
			require.False(t, d.reaps(0, 0))
		},
		"RenewedWithoutSpaceMeanwhile": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			d.requireSpared(server, func() {
				fillQuota(t, d.admin)
				require.NoError(t, d.renew(d.only(), time.Hour))
			})
		},
		"RenewedByTheLastReleaseMeanwhile": func(_ *testing.T, d *bareDriver, server *etcdtest.Server) {
			d.requireSpared(server, func() { d.extendAsReleased(0, time.Now().Add(later)) })
		},
	})
}

func TestWatchingReaperNeedsNoClock(t *testing.T) {
	// watch returns a function that checks an entry with a TTL of a second, as a waiter does that has just found it.
	watch := func(d *bareDriver, server *etcdtest.Server) func() (time.Duration, error) {
		etcd.SetMemberClock(d.store, time.Time{})
		d.create()
		d.editValue(`"etcd_ttl":\d+`, `"etcd_ttl":1`)
		d.elect(server)
		e := d.only()
		check := func() (time.Duration, error) { return d.store.(driver.Reaper).Reap(d.ctx, e) }
		next, err := check()
		require.NoError(d.t, err)
		require.Positive(d.t, next)
		time.Sleep(min(next, time.Second))
		return check
	}
	runAlone(t, map[string]func(*testing.T, *bareDriver, *etcdtest.Server){
		"Unrenewed": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			check := watch(d, server)
			require.False(t, d.connectRival().reap(), "another client has not watched the entry")
			_, err := check()
			require.ErrorIs(t, err, driver.ErrGone)
			require.Empty(t, d.list())
		},
		"Renewed": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			check := watch(d, server)
			require.NoError(t, d.renew(d.only(), time.Hour))
			d.elect(server)
			next, err := check()
			require.NoError(t, err)
			require.Greater(t, next, 50*time.Minute)
		},
		"RenewedWithoutSpace": func(t *testing.T, d *bareDriver, server *etcdtest.Server) {
			check := watch(d, server)
			fillQuota(t, d.admin)
			require.NoError(t, d.renew(d.only(), time.Hour))
			_, err := check()
			require.NoError(t, err)
			require.Len(t, d.list(), 1)
		},
	})
}

// requireSpared calls renew after a reaper has decided to remove an overdue entry, and requires the entry to survive.
func (d *bareDriver) requireSpared(server *etcdtest.Server, renew func()) {
	e := d.create()
	d.elect(server)
	reaper := d.connectRival()
	etcd.SetWallClock(reaper.store, later)
	etcd.SetMemberClock(reaper.store, time.Now().Add(later))
	reaper.inject(methodTxn, after(renew))
	_, err := reaper.store.(driver.Reaper).Reap(d.ctx, e)
	require.NoError(d.t, err)
	require.False(d.t, reaper.reap())
}

func TestMemberClockIsRead(t *testing.T) {
	t.Parallel()
	ca := testcert.NewAuthority(t, "ca")
	server := startTLSServer(t, ca, "etcd.example")
	cert, key := ca.Client(t)
	url := "etcd://" + server.Addr() + "?server-name=etcd.example&cacert=" + ca.File + "&cert=" + cert + "&key=" + key
	installed := etcdtest.StartInstalled(t)
	for _, url := range []string{url, "etcd://" + installed, "etcd://" + etcdtest.StartRelay(t, installed)} {
		date, ok := etcd.ReadMemberClock(t, url)
		require.True(t, ok, url)
		require.WithinDuration(t, time.Now(), date, time.Minute)
	}
}
