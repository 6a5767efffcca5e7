package etcd_test

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/recipes"
)

func TestPathLockIgnoresKeyNamedLikeRegister(t *testing.T) {
	t.Parallel()
	server, c := startAndDial(t)
	put(t, server.Client(t), "/shared/path/value", "foreign")
	unlock(t, locktest.Lock(t, mutexAt(t, c, "/shared/path").Lock))
	require.Equal(t, []string{"/shared/path/value"}, keys(t, server, "/shared/"))
}

// TestInteropExcludesConcurrencyMutex contends with etcd's concurrency.Mutex for one path.
func TestInteropExcludesConcurrencyMutex(t *testing.T) {
	t.Parallel()
	const each, cycles = 3, 20
	server := etcdtest.Start(t)
	var inside, ours, theirs atomic.Int32
	counter := 0 // guarded by the lock under test
	work := func(count *atomic.Int32) {
		if n := inside.Add(1); n != 1 {
			t.Errorf("%d holders at once", n)
		}
		counter++
		count.Add(1)
		inside.Add(-1)
	}
	ctx := context.Background()
	var wg sync.WaitGroup
	for range each {
		m := mutexAt(t, dial(t, "etcd://"+server.Addr(), nil), "/shared/path")
		wg.Go(func() {
			for range cycles {
				if err := m.Do(ctx, func(context.Context, *recipes.Hold) error { work(&ours); return nil }); err != nil {
					t.Error(err)
				}
			}
		})
		session, err := concurrency.NewSession(server.Client(t), concurrency.WithTTL(int(quiet.TTL.Seconds())))
		require.NoError(t, err)
		foreign := concurrency.NewMutex(session, "/shared/path")
		wg.Go(func() {
			for range cycles {
				if err := foreign.Lock(ctx); err != nil {
					t.Error(err)
					return
				}
				work(&theirs)
				if err := foreign.Unlock(ctx); err != nil {
					t.Error(err)
				}
			}
		})
		t.Cleanup(func() { require.NoError(t, session.Close()) })
	}
	wg.Wait()
	require.Equal(t, 2*each*cycles, counter)
	require.EqualValues(t, each*cycles, ours.Load())
	require.EqualValues(t, each*cycles, theirs.Load())
	require.Empty(t, keys(t, server, "/shared/"))
}

func TestInteropEachSideSeesTheOtherHolder(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	m := mutexAt(t, dial(t, "etcd://"+server.Addr(), nil), "/shared/path")
	session, err := concurrency.NewSession(server.Client(t))
	require.NoError(t, err)
	defer session.Close()
	ctx := context.Background()
	foreign := concurrency.NewMutex(session, "/shared/path")

	require.NoError(t, foreign.Lock(ctx))
	_, err = m.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.ErrorContains(t, err, "held by another program", "the holder is unknown")
	waiter := lockAsync(ctx, m)
	eventually(t, "the waiter to be queued", func() bool { return len(keys(t, server, "/shared/path/")) == 2 })
	require.NoError(t, foreign.Unlock(ctx))
	hold := waiter.Granted(t)

	require.ErrorIs(t, foreign.TryLock(ctx), concurrency.ErrLocked)
	unlock(t, hold)
	require.NoError(t, foreign.TryLock(ctx))
	require.NoError(t, foreign.Unlock(ctx))
}

// TestInteropNestedPathsAreIndependent checks that locks and foreign keys below a lock's path do not block it.
func TestInteropNestedPathsAreIndependent(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	ctx := context.Background()
	lease, err := client.Grant(ctx, 60)
	require.NoError(t, err)
	put(t, client, "/shared/path/1/2", "", clientv3.WithLease(lease.ID))
	for _, key := range []string{"/shared/path/abc", "/shared/path", "/shared/pathology/1"} {
		put(t, client, key, "")
	}
	session, err := concurrency.NewSession(client)
	require.NoError(t, err)
	defer session.Close()
	below := concurrency.NewMutex(session, "/shared/path/1a")
	require.NoError(t, below.Lock(ctx))

	c := dial(t, "etcd://"+server.Addr(), nil)
	upper, lower := locktest.Lock(t, mutexAt(t, c, "/shared/path").Lock), locktest.Lock(t, mutexAt(t, c, "/shared/path/1b").Lock)
	_, err = mutexAt(t, c, "/shared/path").TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
	waiter := lockAsync(ctx, mutexAt(t, c, "/shared/path"))
	unlock(t, upper)
	unlock(t, waiter.Granted(t))
	unlock(t, lower)
}

// An etcdctlLock is a running "etcdctl lock" process.
type etcdctlLock struct {
	cmd  *exec.Cmd
	held chan struct{} // closed when it prints the key that it holds
	done chan struct{} // closed when it exits
}

func startEtcdctlLock(t testing.TB, addr, prefix string) *etcdctlLock {
	t.Helper()
	testserver.Find(t, "etcdctl")
	c := &etcdctlLock{cmd: exec.Command("etcdctl", "--endpoints="+addr, "lock", prefix), held: make(chan struct{}), done: make(chan struct{})}
	c.cmd.Env = append(os.Environ(), "ETCDCTL_API=3")
	out, err := c.cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, c.cmd.Start())
	go func() {
		defer close(c.done)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), prefix+"/") {
				close(c.held)
			}
		}
		_ = c.cmd.Wait() // it always exits on a signal
	}()
	t.Cleanup(func() {
		_ = c.cmd.Process.Kill() // fails if it has already exited
		<-c.done
	})
	return c
}

func (c *etcdctlLock) waitFor(t testing.TB, what string, happened <-chan struct{}) {
	t.Helper()
	select {
	case <-happened:
	case <-c.done:
		t.Fatalf("etcdctl exited while the test waited for %s", what)
	case <-time.After(waitTimeout):
		t.Fatalf("waited %v for %s", waitTimeout, what)
	}
}

func TestInteropWithEtcdctl(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	m := mutexAt(t, dial(t, "etcd://"+server.Addr(), nil), "/shared/path")
	ctx := context.Background()
	bothQueued := func() bool { return len(keys(t, server, "/shared/path/")) == 2 }

	other := startEtcdctlLock(t, server.Addr(), "/shared/path")
	other.waitFor(t, "etcdctl to hold the lock", other.held)
	_, err := m.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
	waiter := lockAsync(ctx, m)
	eventually(t, "the waiter to be queued", bothQueued)
	require.NoError(t, other.cmd.Process.Signal(os.Interrupt))
	hold := waiter.Granted(t)

	other = startEtcdctlLock(t, server.Addr(), "/shared/path")
	eventually(t, "etcdctl to be queued", bothQueued)
	select {
	case <-other.held:
		t.Fatal("etcdctl holds the lock that we hold")
	default:
	}
	unlock(t, hold)
	other.waitFor(t, "etcdctl to hold the lock", other.held)
	_, err = m.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
}
