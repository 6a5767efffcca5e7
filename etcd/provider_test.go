package etcd_test

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/tlstest"
	"github.com/lockctl/lockctl/recipes"
)

func TestSharedTLSParameters(t *testing.T) {
	t.Parallel()
	tlstest.Run(t, tlstest.Store{
		Start: func(t *testing.T, files testserver.TLS) string {
			o := etcdtest.Options()
			o.CertFile, o.KeyFile, o.ClientCAFile = files.Cert, files.Key, files.ClientCA
			return "etcd://" + etcdtest.StartWith(t, o).Addr()
		},
		Dial: func(ctx context.Context, url string, timeout time.Duration) (io.Closer, error) {
			return etcd.Dial(ctx, url, &etcd.Options{Client: recipes.ClientOptions{ConnectTimeout: timeout}})
		},
	})
}

func TestUnixSocket(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "etcd") // t.TempDir can be too long for a socket
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	socket := filepath.Join(dir, "etcd:0")
	addr, err := freeport.Addr()
	require.NoError(t, err)
	peers, err := freeport.Addr()
	require.NoError(t, err)
	program := testserver.Find(t, "/usr/bin/etcd", "etcd")
	testserver.Start(t, testserver.Spec{
		Name: "etcd", Stop: syscall.SIGKILL,
		Command: func() *exec.Cmd {
			// etcd 3.4 accepts only a socket whose name looks like host:port, in its working directory.
			cmd := exec.Command(program, "--listen-client-urls", "unix://etcd:0,http://"+addr, "--advertise-client-urls", "http://"+addr,
				"--listen-peer-urls", "http://"+peers, "--initial-advertise-peer-urls", "http://"+peers, "--initial-cluster", "default=http://"+peers)
			cmd.Dir = dir
			return cmd
		},
		Ready: func() error {
			_, err := os.Stat(socket)
			return err
		},
	})
	hold, waiter := contend(t, dial(t, "etcd:///locks?socket="+socket, nil), dial(t, "etcd://"+addr+"/locks", nil))
	unlock(t, hold)
	unlock(t, waiter.Granted(t))
}
