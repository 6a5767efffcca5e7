package etcdserver_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/internal/server/etcdserver"
)

func connect(t *testing.T, server *etcdserver.Server) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{server.Addr()}, Logger: zap.NewNop()})
	require.NoError(t, err)
	return client
}

// TestCompactionDoesNotBreakWatch writes a key until its first revision is compacted. The watch must see every write.
func TestCompactionDoesNotBreakWatch(t *testing.T) {
	server, err := etcdserver.Start(t.Context(), etcdserver.Options{Dir: t.TempDir(), NoSync: true, Retention: time.Second})
	require.NoError(t, err)
	defer server.Close()
	client := connect(t, server)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	first, err := client.Put(ctx, "a", "")
	require.NoError(t, err)
	watch := client.Watch(ctx, "a", clientv3.WithRev(first.Header.Revision))
	written := 1
	for err == nil {
		_, err = client.Put(ctx, "a", "")
		require.NoError(t, err)
		written++
		_, err = client.Get(ctx, "a", clientv3.WithRev(first.Header.Revision))
	}
	require.ErrorIs(t, err, rpctypes.ErrCompacted)
	for seen := 0; seen < written; {
		response := <-watch
		require.NoError(t, response.Err())
		seen += len(response.Events)
	}
}

func TestRestartRecoversFromFullQuota(t *testing.T) {
	o := etcdserver.Options{Dir: t.TempDir(), NoSync: true, Quota: 2 << 20}
	server, err := etcdserver.Start(t.Context(), o)
	require.NoError(t, err)
	client := connect(t, server)
	value := strings.Repeat("x", 100<<10)
	for err == nil {
		_, err = client.Put(t.Context(), "a", value)
	}
	require.ErrorIs(t, err, rpctypes.ErrNoSpace)
	require.NoError(t, client.Close())
	server.Close()

	o.Retention = time.Hour
	server, err = etcdserver.Start(t.Context(), o)
	require.NoError(t, err)
	defer server.Close()
	client = connect(t, server)
	defer client.Close()
	for range 3 {
		_, err = client.Put(t.Context(), "a", value)
		require.NoError(t, err)
	}
}
