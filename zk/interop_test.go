package zk

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// cycles is how many times each side acquires the lock.
const cycles = 20

// checkExclusion runs a Mutex against another library's lock on the same path. While holding the lock, each side
// exclusively creates a file and removes it, which fails if both hold the lock. peer must run all of its cycles.
func checkExclusion(t *testing.T, s *zkserver.Server, peer func(path, file string) error) {
	t.Helper()
	root := rootFor(t)
	path := root + "/shared"
	admin := connectTo(t, s)
	createAll(t, admin, nil, path)
	c := dial(t, urlFor(s, root+"/ours"), nil)
	contend(t, c, path, peer)
	children, _, err := admin.Children(path)
	require.NoError(t, err)
	require.Empty(t, children)
	checkPeerIsNeverLost(t, c, root+"/ours", peer)
}

// checkPeerIsNeverLost checks that a marked release wakes the peer, and that the peer's own releases are not taken for losses.
func checkPeerIsNeverLost(t *testing.T, c *recipes.Client, root string, peer func(path, file string) error) {
	t.Helper()
	past, _ := recipetest.Follow(t, c, recipes.Position{})
	first, file := lock(t, c, "followed"), filepath.Join(t.TempDir(), "inside")
	var g errgroup.Group
	g.Go(func() error { return peer(queueDir(root, "followed"), file) })
	awaitEnd(t, past, "followed", 1, "")
	require.NoError(t, first.Unlock(testCtx(t)))
	require.NoError(t, g.Wait())
	awaitEnd(t, past, "followed", 0, recipes.EndReleased)
	awaitEnd(t, past, "followed", 1, recipes.EndUnknown)
	for _, hold := range past.Holds("followed") {
		require.NotEqual(t, recipes.EndSession, hold.End, hold.ID)
	}
}

// contend runs the cycles of c and of peer concurrently.
func contend(t *testing.T, c *recipes.Client, path string, peer func(path, file string) error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "inside")
	m, err := c.Mutex("shared", &recipes.MutexOptions{Path: path})
	require.NoError(t, err)

	var g errgroup.Group
	g.Go(func() error { return peer(path, file) })
	g.Go(func() error {
		for range cycles {
			err := m.Do(testCtx(t), func(context.Context, *recipes.Hold) error { return criticalSection(file) })
			if err != nil {
				return err
			}
		}
		return nil
	})
	require.NoError(t, g.Wait())
}

// kazoo creates a lock's node only once, so it fails for good if the server removes that as an empty container.
func TestServerKeepsASharedPath(t *testing.T) {
	tier.Long(t)
	t.Setenv("_JAVA_OPTIONS", "-Dznode.container.checkIntervalMs=100")
	s, root := zkserver.Start(t, 1), rootFor(t)
	c, admin := dial(t, urlFor(s, root+"/ours"), nil), connectTo(t, s)
	paths := []string{root + "/shop/export", root + "/ours/shop/export"}
	for _, path := range paths {
		m, err := c.Mutex("export", &recipes.MutexOptions{Path: path})
		require.NoError(t, err)
		locktest.Unlock(t, locktest.Lock(t, m.Lock))
	}
	exists := func(path string) bool {
		found, _, err := admin.Exists(path)
		require.NoError(t, err)
		return found
	}
	for range 2 { // the second sweep starts after the first has ended
		locktest.Unlock(t, lock(t, c, "own"))
		eventually(t, "a sweep", func() bool { return !exists(queueDir(root+"/ours", "own")) })
	}
	for _, path := range paths {
		require.True(t, exists(path), path)
	}
}

func criticalSection(file string) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(file))
}

func testExcludesGoZooKeeperLock(t *testing.T, s *zkserver.Server) {
	conn := connectTo(t, s)
	checkExclusion(t, s, func(path, file string) error {
		l := gozk.NewLock(conn, path, gozk.WorldACL(gozk.PermAll))
		for range cycles {
			if err := l.Lock(); err != nil {
				return err
			}
			if err := errors.Join(criticalSection(file), l.Unlock()); err != nil {
				return err
			}
		}
		return nil
	})
}

func testExcludesKazoo(t *testing.T, s *zkserver.Server) {
	python := "/usr/bin/python3" // where Debian's kazoo is
	if exec.Command(python, "-c", "import kazoo").Run() != nil {
		tier.Missing(t, errors.New("kazoo is not installed for "+python))
	}
	checkExclusion(t, s, externalPeer(t, python, "testdata/kazoo_lock.py", s.Addrs()[0]))
}

func testExcludesCurator(t *testing.T, s *zkserver.Server) {
	checkExclusion(t, s, curatorPeer(t, s))
}

func curatorPeer(t *testing.T, s *zkserver.Server, jvmFlags ...string) func(path, file string) error {
	testserver.Find(t, "javac")
	path := zkserver.ClassPath(t, "curator-client", "curator-framework", "curator-recipes", "guava", "jackson-core", "jackson-databind", "jackson-annotations")
	return externalPeer(t, "java", append(jvmFlags, "-cp", path, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "testdata/CuratorLock.java", s.Addrs()[0])...)
}

// externalPeer returns a peer that runs a program, appending the path, the file and cycles to its arguments.
func externalPeer(t *testing.T, name string, args ...string) func(path, file string) error {
	return func(path, file string) error {
		cmd := exec.CommandContext(testCtx(t), name, append(args, path, file, strconv.Itoa(cycles))...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			return errors.Join(err, errors.New(string(out)))
		}
		return nil
	}
}
