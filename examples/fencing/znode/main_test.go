package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/examples/fencing/internal/pausetest"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

func TestMain(m *testing.M) { pausetest.Main(m, main) }

// longSessionTimeout is for connections whose sessions must not expire.
const longSessionTimeout = 60 * time.Second

// TestFencedWrites shares a server among its subtests, each of which has its own znode and lock.
func TestFencedWrites(t *testing.T) {
	t.Parallel()
	server, backend := pausetest.ZooKeeper(t)
	for _, test := range []struct {
		name   string
		stored bool
		run    func(t *testing.T, f *fixture)
	}{
		{"PausedHolderGuard", false, testPausedHolder},
		{"PausedHolderStored", true, testPausedHolder},
		{"LateRequestGuard", false, testLateRequest},
		{"LateRequestStored", true, testLateRequest},
		{"VersionConflict", false, testVersionConflict},
		{"TokenOrder", true, testTokenOrder},
		{"ConcurrentWrites", true, testConcurrentWrites},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			test.run(t, newFixture(t, server, backend, "/"+test.name, test.stored))
		})
	}
	t.Run("InvalidPath", func(t *testing.T) {
		t.Parallel()
		pausetest.RequireFailure(t, 1, "create znode report", "-servers", server.Addrs()[0], "-path", "report", "value")
		pausetest.RequireFailure(t, 1, "create znode /a/b: zk: node does not exist", "-servers", server.Addrs()[0], "-path", "/a/b", "value")
	})
}

type writer = func(ctx context.Context, hold *recipes.Hold, value string) error

// A fixture is a znode that a lock protects, either with a guard or with a stored token.
type fixture struct {
	pausetest.Resource
	addr   string
	conn   *gozk.Conn
	path   string
	stored bool
}

func newFixture(t *testing.T, server *zkserver.Server, backend, path string, stored bool) *fixture {
	f := &fixture{addr: server.Addrs()[0], path: path, stored: stored}
	f.conn = connect(t, f.addr)
	_, err := versionOf(context.Background(), f.conn, path) // creates the znode
	require.NoError(t, err)
	f.Resource = pausetest.Resource{
		Backend: backend,
		Lock:    path,
		Args:    []string{"-servers", f.addr, "-path", path, "-ttl", pausetest.TTL.String()},
		Write:   f.writer(f.conn),
		Read: func() string {
			data, _, err := f.conn.Get(path)
			require.NoError(t, err)
			return string(data)
		},
		WantErr: ErrNotHeld,
	}
	if stored {
		f.Args = append(f.Args, "-stored")
		f.WantErr = ErrStale
		f.Read = func() string {
			data, _, err := f.conn.Get(path)
			require.NoError(t, err)
			_, value, err := decode(data)
			require.NoError(t, err)
			return value
		}
		f.Fence = func(_ context.Context, hold *recipes.Hold) error {
			_, err := Read(f.conn, hold.Token(), path)
			return err
		}
	}
	return f
}

func (f *fixture) writer(conn *gozk.Conn) writer {
	return func(_ context.Context, hold *recipes.Hold, value string) error {
		if f.stored {
			return Write(conn, hold.Token(), f.path, value)
		}
		return WriteHeld(conn, hold, f.path, value, -1)
	}
}

func connect(t *testing.T, addr string) *gozk.Conn {
	t.Helper()
	conn, events, err := gozk.Connect([]string{addr}, longSessionTimeout, gozk.WithLogger(nopLogger{}))
	require.NoError(t, err)
	t.Cleanup(func() {
		conn.Close()
		for range events { // wait for the library to shut down
			continue
		}
	})
	return conn
}

func testPausedHolder(t *testing.T, f *fixture) { pausetest.PausedHolder(t, f.Resource) }

func testLateRequest(t *testing.T, f *fixture) {
	link := pausetest.Proxy(t, f.addr)
	err := pausetest.LateRequest(t, f.Resource, link, f.writer(connect(t, link.Addr())))
	require.ErrorIs(t, err, f.WantErr)
	require.Equal(t, "next holder", f.Read())
}

// testVersionConflict checks that WriteHeld detects a write by a client that did not acquire the lock.
func testVersionConflict(t *testing.T, f *fixture) {
	client, err := lockctl.Dial(context.Background(), f.Backend, nil)
	require.NoError(t, err)
	mutex, err := client.Mutex(f.Lock, nil)
	require.NoError(t, err)
	hold, err := mutex.Lock(context.Background())
	require.NoError(t, err)
	version, err := versionOf(context.Background(), f.conn, f.path)
	require.NoError(t, err)
	_, err = f.conn.Set(f.path, []byte("other client"), -1)
	require.NoError(t, err)
	err = WriteHeld(f.conn, hold, f.path, "current holder", version)
	require.ErrorIs(t, err, gozk.ErrBadVersion)
	require.NotErrorIs(t, err, ErrNotHeld)
	require.Equal(t, "other client", f.Read())
	require.NoError(t, WriteHeld(f.conn, hold, f.path, "current holder", version+1))
	require.NoError(t, hold.Unlock(context.Background()))
	require.ErrorIs(t, WriteHeld(f.conn, hold, f.path, "former holder", -1), ErrNotHeld)
	require.NoError(t, client.Close())
}

// testTokenOrder checks that only equal or larger tokens are accepted, up to the maximum token.
func testTokenOrder(t *testing.T, f *fixture) {
	value, err := Read(f.conn, 1, f.path)
	require.NoError(t, err)
	require.Empty(t, value, "a new znode")
	for _, token := range []uint64{9, 9, 10, 1<<63 - 1, 1<<63 - 1} {
		require.NoError(t, Write(f.conn, token, f.path, "current holder\n"))
	}
	for _, token := range []uint64{0, 9, 1<<63 - 2} {
		require.ErrorIs(t, Write(f.conn, token, f.path, "former holder"), ErrStale)
		_, err := Read(f.conn, token, f.path)
		require.ErrorIs(t, err, ErrStale)
	}
	value, err = Read(f.conn, 1<<63-1, f.path)
	require.NoError(t, err)
	require.Equal(t, "current holder\n", value)

	_, err = f.conn.Set(f.path, []byte("something else"), -1)
	require.NoError(t, err)
	require.ErrorContains(t, Write(f.conn, 1, f.path, "value"), "does not start with a token")
}

// testConcurrentWrites checks that the value with the largest token wins.
func testConcurrentWrites(t *testing.T, f *fixture) {
	const holders = 20
	var wg sync.WaitGroup
	for token := range uint64(holders) {
		wg.Go(func() {
			err := Write(f.conn, token, f.path, fmt.Sprint(token))
			if !errors.Is(err, ErrStale) {
				assert.NoError(t, err)
			}
		})
	}
	wg.Wait()
	value, err := Read(f.conn, holders, f.path)
	require.NoError(t, err)
	require.Equal(t, fmt.Sprint(holders-1), value)
}

func TestInvalidInputFails(t *testing.T) {
	t.Parallel()
	pausetest.RequireFailure(t, 2, "expected one VALUE to write, got 0")
	pausetest.RequireFailure(t, 2, `invalid value "soon" for flag -ttl`, "-ttl", "soon", "value")
	pausetest.RequireFailure(t, 1, "Options.TTL must be between", "-ttl", "-1s", "value")
	pausetest.RequireFailure(t, 1, "connection refused", "-servers", "127.0.0.1:1", "value")
}
