package zk

import (
	"slices"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestLocksShareCommits(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1)
	c := dial(t, urlFor(s, rootFor(t)), nil)
	commitsOf := func(f func()) int {
		before := s.Zxid(t)
		f()
		return int(s.Zxid(t) - before)
	}
	multi := locktest.Multi(t, c, locktest.Names("account/", 50))
	cycle := func() { locktest.Unlock(t, locktest.Lock(t, multi.Lock)) }
	require.LessOrEqual(t, commitsOf(cycle), 10, "with the session and the root")
	require.Equal(t, 2, commitsOf(cycle))
	multi = locktest.Multi(t, c, locktest.Names("new/", 50))
	require.Equal(t, 2, commitsOf(cycle))
	require.LessOrEqual(t, commitsOf(func() { require.Empty(t, locktest.Burst(t, c, locktest.Names("order/", 300))) }), 300)
}

func testDeniedLockFailsNoOther(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	sess, queues := newSession(t, s, root, quiet.TTL), locktest.Names("order", 5)
	require.NoError(t, sess.Leave(testCtx(t), enter(t, sess, lockQueue("first"), nil)))
	_, err := connectTo(t, s).Create(queueDir(root, queues[2]), nil, 0, gozk.DigestACL(gozk.PermAll, "other", "secret"))
	require.NoError(t, err)
	var entries []driver.Entry
	for _, name := range queues {
		entries = append(entries, driver.Entry{Queue: lockQueue(name)})
	}
	outcomes, err := sess.EnterBatch(testCtx(t), entries)
	require.NoError(t, err)
	require.Len(t, outcomes, len(queues))
	for i, entered := range outcomes {
		if _, _, err := entered(testCtx(t)); i == 2 {
			require.ErrorIs(t, err, batch.ErrDeclined)
		} else {
			require.NoError(t, err)
		}
	}
	require.Empty(t, sess.zk.conn.budget.attempts)

	failures := locktest.Burst(t, dial(t, urlFor(s, root), nil), slices.Insert(locktest.Names("free", 40), 20, queues[2]))
	require.Len(t, failures, 1)
	require.ErrorIs(t, failures[queues[2]], recipes.ErrDenied)
}

func testBatchesRespectSessionBytes(t *testing.T, s *zkserver.Server) {
	const room = 100
	root := rootFor(t)
	c := dial(t, urlFor(s, root), &Options{MaxSessionBytes: room * entrySize(root, "000")})
	var names []string
	for _, name := range locktest.Names("", room+30) {
		names = append(names, name[1:])
	}
	failures := locktest.Burst(t, c, names)
	require.Len(t, failures, 30)
	for _, err := range failures {
		require.ErrorIs(t, err, recipes.ErrSessionFull)
	}
	requireRoom(t, c, room)
}

func testOpenSendsNoBatches(t *testing.T, s *zkserver.Server) {
	c, err := Open(testCtx(t), connectTo(t, s), withLongTimeouts(&Options{Root: rootFor(t)}))
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	require.Empty(t, locktest.Burst(t, c, locktest.Names("order", 20)))
	locktest.Unlock(t, locktest.Lock(t, locktest.Multi(t, c, locktest.Names("account", 10)).Lock))
}

func testMultiRespectsQuota(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	c := dial(t, urlFor(s, root), nil)
	held := locktest.Lock(t, locktest.Multi(t, c, locktest.Names("held", 5)).Lock)
	s.SetQuota(t, root, "countHardLimit=30")
	_, err := locktest.Multi(t, c, locktest.Names("new", 50)).Lock(testCtx(t))
	require.ErrorContains(t, err, "quota exceeded")
	locktest.Unlock(t, held)
}
