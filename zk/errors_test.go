package zk

import (
	"fmt"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// TestErrorCodeClassification uses the error text that go-zookeeper returns for codes that it does not know.
func TestErrorCodeClassification(t *testing.T) {
	t.Parallel()
	for number, want := range map[int]bool{
		-1: false, -3: false, -4: false, -7: false, -12: false, // system errors
		-6: true, -113: true, -120: true, -125: true, -200: true,
		-119: false, -122: false, -127: false,
	} {
		err := opError("create", "/a", mapError(fmt.Errorf("unknown error: %d", number)))
		require.Equal(t, want, isRefused(err), number)
		require.Equal(t, want, isPermanent(err), number)
	}
	for _, err := range []error{nil, gozk.ErrSessionMoved, gozk.ErrConnectionClosed, fmt.Errorf("unknown error: %s", "of another kind")} {
		require.False(t, isRefused(mapError(err)), "%v", err)
	}
	require.True(t, isRefused(mapError(gozk.ErrNodeExists)))
}

func TestExceededQuotaIsNotRetried(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1, "enforceQuota=true")
	root := rootFor(t)
	sess := newSession(t, s, root, quiet.TTL)
	existing := lockQueue("there")
	own := enter(t, sess, existing, nil)

	admin := connectTo(t, s)
	limits := "/zookeeper/quota" + root + "/zookeeper_limits"
	for _, n := range []struct{ path, data string }{
		{"/zookeeper/quota" + root, ""},
		{limits, "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=3"}, // the root, the space and the queue
		{"/zookeeper/quota" + root + "/zookeeper_stats", "count=0,bytes=0"},
	} {
		create(t, admin, n.path, []byte(n.data), gozk.FlagPersistent, gozk.WorldACL(gozk.PermAll))
	}
	require.NoError(t, sess.Leave(testCtx(t), own), "a release needs no room for its marker")
	server, dials := sess.zk.conn.lib.Server(), sess.zk.conn.transport.Dials()
	queues := []driver.Queue{existing, {Space: driver.SpaceLock, Name: "new"}}
	for _, q := range queues {
		_, _, err := sess.Enter(testCtx(t), q, nil)
		require.ErrorIs(t, err, wire.QuotaExceeded)
		require.ErrorContains(t, err, "quota exceeded")
	}
	_, err := sess.store.Swap(testCtx(t), driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: "new"}}, []byte("value"))
	require.ErrorIs(t, err, wire.QuotaExceeded)
	require.ErrorIs(t, err, driver.ErrRefused)
	require.Equal(t, server, sess.zk.conn.lib.Server())
	require.Equal(t, dials, sess.zk.conn.transport.Dials(), "the session must not switch servers")

	_, err = admin.Set(limits, []byte("count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=-1"), anyVersion)
	require.NoError(t, err)
	for _, q := range queues {
		own := enter(t, sess, q, nil)
		require.NoError(t, sess.Leave(testCtx(t), own))
	}
}

// TestErrorsNameServerSetting uses server configurations that make locking impossible.
func TestErrorsNameServerSetting(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	t.Run("localSessionsUpgradingEnabled", func(t *testing.T) {
		t.Parallel()
		s := zkserver.Start(t, 3, "localSessionsEnabled=true")
		m := mutexOf(t, dial(t, urlFor(s, "/app"), nil), "job")
		_, err := m.Lock(testCtx(t))
		require.ErrorContains(t, err, "localSessionsUpgradingEnabled")
	})
	t.Run("maxClientCnxns", func(t *testing.T) {
		t.Parallel()
		s := zkserver.Start(t, 1, "maxClientCnxns=1")
		first := dial(t, urlFor(s, "/app"), nil)
		_, err := Dial(testCtx(t), urlFor(s, "/app"), nil)
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.ErrorContains(t, err, "maxClientCnxns")
		require.True(t, watchSyncs(t, first), "Watch must fall back to the existing connection")
	})
}

// watchSyncs reports whether a watch on all objects syncs before it is lost.
func watchSyncs(t *testing.T, c *recipes.Client) bool {
	for change, err := range c.Watch(testCtx(t), recipes.Filter{}) {
		require.NoError(t, err)
		if change.Kind != recipes.ObjectChanged {
			return change.Kind == recipes.WatchSynced
		}
	}
	return false
}
