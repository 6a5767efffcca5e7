package zk

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestContainers(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1)
	admin := connectTo(t, s)
	containers := func(t *testing.T, root string) []string {
		names, _, err := admin.Children(root + "/lock")
		require.NoError(t, err)
		return names
	}

	t.Run("new names leave few behind", func(t *testing.T) {
		root := rootFor(t)
		c, other := dial(t, urlFor(s, root), nil), dial(t, urlFor(s, root), nil)
		cycle := func(name string) { locktest.Unlock(t, locktest.Lock(t, mutexOf(t, c, name).Lock)) }
		for _, name := range []string{"first", "taken"} {
			cycle(name)
		}
		hold := lock(t, other, "taken")
		for _, name := range locktest.Names("order", 8*generationSize) {
			cycle(name)
		}
		eventually(t, "the removals", func() bool { return len(containers(t, root)) <= 2*generationSize+4 })
		for round := range 8 {
			require.Empty(t, locktest.Burst(t, c, locktest.Names(fmt.Sprint("burst", round, "-"), 2*generationSize)))
		}
		eventually(t, "the removals after batches", func() bool { return len(containers(t, root)) <= 2*generationSize+4 })
		require.Contains(t, containers(t, root), "taken")
		locktest.Unlock(t, hold)
	})

	t.Run("shards are expected to have one", func(t *testing.T) {
		root := rootFor(t)
		sess := newSession(t, s, root, quiet.TTL)
		for space, missing := range map[string]bool{driver.SpaceLock: true, driver.SpaceShard: false} {
			enter(t, sess, driver.Queue{Space: space, Name: "first"}, nil)
			require.Equal(t, missing, sess.zk.containers.probablyMissing(root+"/"+space+"/second"), space)
		}
	})

	t.Run("a container that was used twice stays", func(t *testing.T) {
		root := rootFor(t)
		sess := newSession(t, s, root, quiet.TTL)
		for _, name := range []string{"once", "twice", "twice"} {
			require.NoError(t, sess.Leave(testCtx(t), enter(t, sess, lockQueue(name), nil)))
		}
		create(t, admin, queueDir(root, "new"), nil, gozk.FlagPersistent, gozk.WorldACL(gozk.PermAll))
		var dirs []string
		for _, name := range []string{"missing", "once", "twice", "new"} {
			dirs = append(dirs, queueDir(root, name))
		}
		require.NoError(t, sess.removeContainers(testCtx(t), dirs))
		require.ElementsMatch(t, []string{"twice", "new"}, containers(t, root))
		require.NoError(t, sess.removeContainers(testCtx(t), dirs[2:]))
		require.ElementsMatch(t, []string{"twice", "new"}, containers(t, root))
	})

	t.Run("a container in use protects no other", func(t *testing.T) {
		root := rootFor(t)
		sess := newSession(t, s, root, quiet.TTL)
		var dirs []string
		for _, name := range locktest.Names("order", 2*containerSample) {
			require.NoError(t, sess.Leave(testCtx(t), enter(t, sess, lockQueue(name), nil)))
			dirs = append(dirs, queueDir(root, name))
		}
		enter(t, sess, lockQueue("held"), nil)
		require.NoError(t, sess.removeContainers(testCtx(t), append(dirs, queueDir(root, "held"))))
		require.Equal(t, []string{"held"}, containers(t, root))
	})

	t.Run("a wrong guess costs one commit", func(t *testing.T) {
		root := rootFor(t)
		sess, other := newSession(t, s, root, quiet.TTL), newSession(t, s, root, quiet.TTL)
		for _, name := range []string{"held1", "held2"} {
			enter(t, other, lockQueue(name), nil)
		}
		for _, step := range []struct {
			name    string
			commits uint64
			first   bool
		}{{"new1", 2, true}, {"new2", 1, true}, {"new1", 1, false}, {"held1", 2, false}, {"held2", 1, false}} {
			before := s.Zxid(t)
			_, ahead, err := sess.Enter(testCtx(t), lockQueue(step.name), nil)
			require.NoError(t, err)
			require.Equal(t, step.first, ahead == nil, step.name)
			require.Equal(t, step.commits, s.Zxid(t)-before, step.name)
		}
	})

	t.Run("a key's container is not tracked", func(t *testing.T) {
		sess, key := newSession(t, s, rootFor(t), quiet.TTL), driver.Queue{Space: driver.SpaceOnce, Name: "key"}
		require.NoError(t, sess.Leave(testCtx(t), enter(t, sess, key, nil)))
		before := s.Zxid(t)
		enter(t, sess, key, nil)
		require.EqualValues(t, 1, s.Zxid(t)-before)
		require.Empty(t, sess.zk.containers.current, "there is nothing to delete later")
	})

	t.Run("the client may only use existing containers", func(t *testing.T) {
		root := rootFor(t)
		sess := newSession(t, s, root, quiet.TTL)
		enter(t, sess, lockQueue("new"), nil)
		create(t, admin, queueDir(root, "allowed"), nil, gozk.FlagPersistent, gozk.WorldACL(gozk.PermAll))
		_, err := admin.SetACL(root+"/lock", gozk.WorldACL(gozk.PermRead), anyVersion)
		require.NoError(t, err)
		require.True(t, sess.zk.containers.probablyMissing(queueDir(root, "allowed")))
		enter(t, sess, lockQueue("allowed"), nil)
	})
}

// The server has probably deleted the container of a job that runs every minute.
func TestContainerLogForgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l containerLog
		l.learn("/lock/job", true)
		l.use("/lock/job", true)
		require.False(t, l.probablyMissing("/lock/job"))
		require.False(t, l.probablyMissing("/group/job"))
		time.Sleep(time.Minute)
		require.True(t, l.probablyMissing("/lock/job"))
		require.Empty(t, l.use("/lock/other", true))
		require.True(t, l.probablyMissing("/lock/job"))
	})
}
