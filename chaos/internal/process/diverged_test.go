//go:build linux

package process

import (
	"context"
	"io"
	"log"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// The test deletes a member's logs and relabels its empty snapshot as current, so the member is unaware of the loss.
// After the repair, concurrent writes must not be mistaken for divergence.
func TestDivergedFindsLostDataAndResyncRepairsIt(t *testing.T) {
	t.Parallel()
	ctx, c := startZooKeeper(t)
	leader, err := c.admin.Leader(ctx)
	require.NoError(t, err)
	conn, events, err := gozk.Connect([]string{c.servers[leader].addr}, 20*time.Second, gozk.WithLogger(log.New(io.Discard, "", 0)))
	require.NoError(t, err)
	defer func() {
		conn.Close()
		for range events { // wait for the library's goroutines to exit
			continue
		}
	}()
	require.NoError(t, create(conn, "/lost"))
	require.NoError(t, create(conn, "/lost/too"))

	victim := (leader + 1) % cluster.EnsembleSize
	require.NoError(t, c.servers[victim].Stop(syscall.SIGKILL))
	reply, err := cluster.FourLetterWord(ctx, c.servers[leader].addr, "srvr")
	require.NoError(t, err)
	_, zxid, _ := strings.Cut(reply, "Zxid: 0x")
	zxid, _, _ = strings.Cut(zxid, "\n")
	data := filepath.Join(c.servers[victim].dir, "version-2")
	logs, err := filepath.Glob(filepath.Join(data, "log.*"))
	require.NoError(t, err)
	for _, file := range logs {
		require.NoError(t, os.Remove(file))
	}
	require.NoError(t, os.Rename(filepath.Join(data, "snapshot.0"), filepath.Join(data, "snapshot."+zxid)))
	require.NoError(t, c.admin.AwaitHealth(ctx))

	member, diff, err := c.admin.Diverged(ctx, "/lost")
	require.NoError(t, err)
	require.Equal(t, victim, member, diff)
	require.NoError(t, c.Resync(ctx, victim))

	require.NoError(t, create(conn, "/busy"))
	stop, stopped := make(chan struct{}), make(chan error, 1)
	go func() {
		var err error
		for n := 0; err == nil; n++ {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
			}
			if err = create(conn, "/busy/a"); err == nil {
				err = conn.Delete("/busy/a", -1)
			}
		}
		stopped <- err
	}()
	for _, root := range []string{"/lost", "/busy"} {
		member, diff, err = c.admin.Diverged(ctx, root)
		require.NoError(t, err)
		require.Equal(t, cluster.NoMember, member, diff)
	}
	close(stop)
	require.NoError(t, <-stopped)
}

// startZooKeeper starts a cluster that is closed when the test ends.
func startZooKeeper(t *testing.T) (context.Context, *Cluster) {
	t.Helper()
	zkserver.ClassPath(t)                   // skips the test, or fails in CI, if ZooKeeper is not installed
	dir, err := os.MkdirTemp("", "cluster") // t.TempDir's path is too long for a Unix socket
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	c, err := Start(ctx, Options{Engine: "zookeeper", Dir: dir, Clients: 1})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return ctx, c
}

func create(conn *gozk.Conn, path string) error {
	_, err := conn.Create(path, nil, 0, gozk.WorldACL(gozk.PermAll))
	return err
}
