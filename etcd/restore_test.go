package etcd_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestLockAfterRestoreUsesNewSession restores a backup that contains a lock that the client has since released. The
// next Lock must succeed without waiting for a renewal.
func TestLockAfterRestoreUsesNewSession(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	url := "etcd://" + server.Addr()
	client := dial(t, url, &etcd.Options{TTL: time.Hour})
	hold := lock(t, client, "job")
	restore := server.Backup(t)
	unlock(t, hold)
	restore()

	again := lock(t, client, "job")
	require.NotEqual(t, hold.SessionID(), again.SessionID())
	unlock(t, again)
	unlock(t, lock(t, dial(t, url, nil), "job"))
}

// TestRestoreEndsIdleSession checks that a session ends if its writes were lost, even when other writes have raised the
// revision again.
func TestRestoreEndsIdleSession(t *testing.T) {
	t.Parallel()
	leave := func(t *testing.T, s driver.Session, own driver.Entry) {
		eventually(t, "the entry to be removed", func() bool {
			err := s.Leave(t.Context(), own)
			return err == nil || errors.Is(err, driver.ErrGone) // an attempt that timed out may have succeeded
		})
	}
	enterAgain := func(t *testing.T, s driver.Session, _ driver.Entry) { enter(t, s) }
	for _, c := range []struct {
		name   string
		lost   func(*testing.T, driver.Session, driver.Entry) // after the backup
		writes int                                            // after the restore
	}{
		{"release", leave, 0},
		{"release, higher revision", leave, 10},
		{"acquire", enterAgain, 0},
		{"acquire, higher revision", enterAgain, 10},
		{"update", func(t *testing.T, s driver.Session, own driver.Entry) {
			eventually(t, "the update", func() bool { _, err := s.Update(t.Context(), own, []byte("{ }")); return err == nil })
		}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			server := etcdtest.Start(t)
			link := newLink(t, server.Addr())
			session := connect(t, server.ClientAt(t, link.Addr()))
			own, _ := enter(t, session)
			restore := server.Backup(t)
			c.lost(t, session, own)
			link.Stall(faultlink.Both)
			restore()
			other := server.Client(t)
			for range c.writes {
				put(t, other, "/other", "")
			}
			link.Resume()
			testwait.Await(t, session.Done(), "the session to end")
		})
	}
}

// TestRestoreRestartsWatches deletes an entry at a revision that its watch had passed before the restore. The session
// has lost no writes and finds a higher revision, so it continues.
func TestRestoreRestartsWatches(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	link := newLink(t, server.Addr())
	session := connect(t, server.ClientAt(t, link.Addr()))
	verifier := session.(driver.Verifier)
	own, _ := enter(t, session)
	restore := server.Backup(t)
	advance := func(revisions int) {
		other := server.Client(t)
		for range revisions {
			put(t, other, "/other", "")
		}
	}
	advance(10)
	eventually(t, "a watch at the new revision", func() bool {
		_, err := session.Ahead(t.Context(), own)
		if err == nil && session.Renew(t.Context()) == nil {
			_, err = verifier.Verify(t.Context(), []driver.Entry{own})
		}
		return err == nil && verifier.Watches(own)
	})

	link.Stall(faultlink.Both)
	restore()
	deleted, err := server.Client(t).Delete(t.Context(), "/test/lock/", clientv3.WithPrefix())
	require.NoError(t, err)
	require.EqualValues(t, 1, deleted.Deleted)
	advance(20)
	link.Resume()
	eventually(t, "the driver to distrust its watch", func() bool { return !verifier.Watches(own) })
}

// TestReconnectKeepsSession checks for false positives: a busy session is verified after each reconnect, and must not
// end.
func TestReconnectKeepsSession(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	link := newLink(t, server.Addr())
	session := connect(t, server.ClientAt(t, link.Addr()))
	ctx := testwait.Context(t)
	// Open the renewal stream. Otherwise, a reconnect goes unnoticed if it completes before the goroutine that watches the
	// connection has started.
	require.NoError(t, session.Renew(ctx))
	for range 10 {
		verified := server.Calls()["LeaseTimeToLive"]
		enter(t, session) // never removed
		link.Cut()
		eventually(t, "a renewal", func() bool { return session.Renew(ctx) == nil })
		eventually(t, "a verification", func() bool {
			own, _ := enter(t, session)
			require.NoError(t, session.Leave(ctx, own))
			return server.Calls()["LeaseTimeToLive"] > verified
		})
	}
	select {
	case <-session.Done():
		t.Fatal("the session has ended")
	default:
	}
}

// TestRestoreReplacesAuthToken uses an auth token that is newer than the backup. etcd blocks such calls instead of
// rejecting them.
func TestRestoreReplacesAuthToken(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := startAuthServer(t, 0)
	restore := server.Backup(t)
	admin := rootClient(t, server)
	for range 200 {
		put(t, admin, "/other", "")
	}
	client := dial(t, "etcd://"+server.Addr(), teamOptions())
	restore()
	_, err := client.Inspect(testwait.Context(t), "job")
	require.NoError(t, err)
}
