// Package pausetest checks that a resource rejects writes from a former lock holder: either a real process that
// was suspended for longer than its TTL, or a client whose request was delayed.
package pausetest

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

// A Resource is the data that a lock protects. Both the example program and the test write to it.
type Resource struct {
	Backend string   // URL of the lock's backend, without parameters
	Lock    string   // name of the lock
	Args    []string // arguments that make the program write to this resource

	// Write performs a fenced write, as the program does. Read returns the current value, without fencing.
	Write func(ctx context.Context, hold *recipes.Hold, value string) error
	Read  func() string
	// Fence presents the hold's token to the resource without changing the value. It is nil for a resource that
	// uses a guard, because a guard checks the lock itself.
	Fence func(ctx context.Context, hold *recipes.Hold) error

	WantErr error // the error that a former holder's write must return
}

// Etcd starts an etcd server and returns it with its backend URL.
func Etcd(t testing.TB) (server *etcdtest.Server, backend string) {
	t.Helper()
	server = etcdtest.Start(t)
	return server, "etcd://" + server.Addr()
}

// ZooKeeper starts a ZooKeeper server and returns it with its backend URL.
func ZooKeeper(t testing.TB) (server *zkserver.Server, backend string) {
	t.Helper()
	server = zkserver.Start(t, 1)
	return server, "zk://" + strings.Join(server.Addrs(), ",")
}

const (
	// TTL is the short TTL of the example program, which is meant to lose the lock.
	TTL = 2 * time.Second
	// longTTL is the TTL of the test's own clients, which must keep the lock even on a busy machine.
	longTTL = 30 * time.Second
)

// WithShortTTL adds TTL to a backend URL.
func WithShortTTL(backend string) string { return backend + "?ttl=" + TTL.String() }

// PausedHolder suspends a process that holds the lock, and resumes it after the next holder has acquired the lock.
// The process's write must be rejected if the next holder has written, and also in the stricter case that the next
// holder has only presented its token.
func PausedHolder(t *testing.T, r Resource) {
	t.Run("AfterWrite", func(t *testing.T) {
		soak.Only(t)
		pausedHolder(t, r, func(t *testing.T, next *recipes.Hold) string {
			require.NoError(t, r.Write(within(t), next, "next holder"))
			return "next holder"
		})
	})
	t.Run("BeforeWrite", func(t *testing.T) {
		pausedHolder(t, r, func(t *testing.T, next *recipes.Hold) string {
			if r.Fence != nil {
				require.NoError(t, r.Fence(within(t), next))
			}
			return "earlier holder"
		})
	})
}

// pausedHolder calls asNextHolder during the suspension. asNextHolder returns the value that the resource must keep.
func pausedHolder(t *testing.T, r Resource, asNextHolder func(t *testing.T, next *recipes.Hold) string) {
	client := r.dial(t)
	earlier := r.lock(t, client)
	require.NoError(t, r.Write(within(t), earlier, "earlier holder"))
	require.NoError(t, earlier.Unlock(within(t)))

	former := start(t, append(r.Args, "-lock", r.Lock, "-wait", "former holder")...)
	token := former.waitForToken(t)
	former.signal(t, syscall.SIGSTOP)
	next := r.lock(t, client) // blocks until the former holder's TTL expires
	require.Greater(t, next.Token(), token)
	want := asNextHolder(t, next)

	former.signal(t, syscall.SIGCONT)
	code, stderr := former.pressEnter(t)
	require.Equal(t, 1, code)
	require.Contains(t, stderr, r.WantErr.Error())
	require.Contains(t, stderr, "lost", "the program also reports that it lost the lock")
	require.Equal(t, want, r.Read())

	require.NoError(t, next.Context().Err())
	require.NoError(t, r.Write(within(t), next, "next holder"), "the current holder can write")
	require.NoError(t, r.Write(within(t), next, "next holder, second write"), "with an equal token")
	require.Equal(t, "next holder, second write", r.Read())
	require.NoError(t, next.Unlock(within(t)))
}

// LateRequest sends a holder's write through a link that delays it. The holder releases the lock without waiting for
// the result, and the request arrives after the next holder has written. LateRequest returns the delayed write's error.
func LateRequest(t *testing.T, r Resource, link *faultlink.Link, write func(ctx context.Context, hold *recipes.Hold, value string) error) error {
	t.Helper()
	client := r.dial(t)
	former := r.lock(t, client)
	require.NoError(t, write(within(t), former, "former holder"), "a write without delay succeeds")
	link.Stall(faultlink.Requests)
	late := make(chan error, 1)
	go func() { late <- write(within(t), former, "former holder, delayed") }()
	eventually(t, "the link to stall the request", func() bool { return link.Buffered() > 0 })
	require.NoError(t, former.Unlock(within(t)))

	next := r.lock(t, client)
	require.NoError(t, r.Write(within(t), next, "next holder"))
	link.Resume()
	err := <-late
	require.NoError(t, next.Unlock(within(t)))
	return err
}

// Proxy returns a link to addr that the test can stall.
func Proxy(t *testing.T, addr string) *faultlink.Link {
	t.Helper()
	link, err := faultlink.New(addr)
	require.NoError(t, err)
	t.Cleanup(link.Close)
	return link
}

// RequireFailure runs the program with args, and checks its exit code and error message.
func RequireFailure(t *testing.T, code int, wantErr string, args ...string) {
	t.Helper()
	got, stderr := start(t, args...).wait(t)
	require.Contains(t, stderr, wantErr)
	require.Equal(t, code, got, stderr)
}

func (r Resource) dial(t *testing.T) *recipes.Client {
	t.Helper()
	client, err := lockctl.Dial(within(t), r.Backend+"?ttl="+longTTL.String(), nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return client
}

func (r Resource) lock(t *testing.T, client *recipes.Client) *recipes.Hold {
	t.Helper()
	mutex, err := client.Mutex(r.Lock, nil)
	require.NoError(t, err)
	hold, err := mutex.Lock(within(t))
	require.NoError(t, err)
	return hold
}
