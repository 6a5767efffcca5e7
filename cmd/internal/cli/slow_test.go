package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk"
)

// TestLsWaitsWhileBackendIsResponsive checks that a listing may take longer than the request timeout, but is canceled
// if the backend stops responding.
func TestLsWaitsWhileBackendIsResponsive(t *testing.T) {
	t.Parallel()
	server := zkserver.Start(t, 1)
	addr := server.Addrs()[0]
	client, err := zk.Dial(testwait.Context(t), "zk://"+addr, &zk.Options{Client: recipes.ClientOptions{ConnectTimeout: testwait.Timeout}})
	require.NoError(t, err)
	defer client.Close()
	const (
		delay = 150 * time.Millisecond
		locks = 160 // two round trips for each, 16 at a time
	)
	for i := range locks {
		acquireMutex(t, client, fmt.Sprint("job-", i))
	}
	link, err := faultlink.New(addr)
	require.NoError(t, err)
	defer link.Close()
	link.Delay(delay, 0)
	env := []string{"LOCKCTL_BACKEND=zk://" + link.Addr()}
	start := time.Now()
	code, out, stderr := run(t, env, "ls", "job-", "-o", "json")
	require.Zero(t, code, stderr)
	require.Equal(t, locks, strings.Count(out, "\n"))
	require.Greater(t, time.Since(start), backend.RequestTimeout)

	ctx, stop := backend.WhileResponsive(t.Context(), &backend.Conn{Client: client})
	defer stop()
	server.Stop(t)
	<-ctx.Done()
	require.ErrorIs(t, interrupt.Cause(ctx, ctx.Err()), recipes.ErrUnavailable)
}

// TestQueueRmOutlastsRequestTimeout removes more dead letters than a slow backend can handle within one request
// timeout.
func TestQueueRmOutlastsRequestTimeout(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := dialEtcd(t, "etcd://"+server.Addr())
	q, err := recipes.NewQueue[int](client, "jobs", &recipes.QueueOptions{MaxAttempts: 1})
	require.NoError(t, err)
	const delay = 300 * time.Millisecond
	args := []string{"queue", "rm", "jobs"}
	for i := range int(backend.RequestTimeout/(2*delay)) + 1 { // each removal takes at least one round trip
		id, err := q.Put(t.Context(), i, &recipes.PutOptions{ID: fmt.Sprint("item-", i)})
		require.NoError(t, err)
		item, err := q.Take(t.Context())
		require.NoError(t, err)
		require.NoError(t, item.Return(t.Context(), 0))
		args = append(args, id)
	}
	dead, err := q.DeadLetters(t.Context())
	require.NoError(t, err)
	require.Len(t, dead, len(args)-3)

	link, err := faultlink.New(server.Addr())
	require.NoError(t, err)
	defer link.Close()
	link.Delay(delay, 0)
	code, _, stderr := run(t, []string{"LOCKCTL_BACKEND=etcd://" + link.Addr()}, args...)
	require.Zero(t, code, stderr)
	dead, err = q.DeadLetters(t.Context())
	require.NoError(t, err)
	require.Empty(t, dead)
}
