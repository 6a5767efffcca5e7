package etcd_test

import (
	"context"
	"fmt"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// teamStore returns a store of the ordinary user "team".
func teamStore(t *testing.T, server *etcdtest.Server, interceptors ...grpc.UnaryClientInterceptor) driver.Store {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{server.Addr()}, Username: "team", Password: "secret", Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(interceptors...)},
	})
	require.NoError(t, err)
	store := etcd.NewStore(client, "/team", quiet.TTL, quiet.Timeout)
	t.Cleanup(func() {
		require.NoError(t, store.Close())
		require.NoError(t, client.Close())
	})
	return store
}

// enterMany enters n different locks.
func enterMany(t *testing.T, sess driver.Session, n int) (entries []driver.Entry) {
	for i := range n {
		own, _, err := sess.Enter(t.Context(), driver.Queue{Space: driver.SpaceLock, Name: fmt.Sprint(i)}, []byte("{}"))
		require.NoError(t, err)
		entries = append(entries, own)
	}
	return entries
}

// keysByLease returns the keys under /team/ that have a lease.
func keysByLease(t *testing.T, root *clientv3.Client) map[clientv3.LeaseID][]string {
	resp, err := root.Get(t.Context(), "/team/", clientv3.WithPrefix())
	require.NoError(t, err)
	byLease := map[clientv3.LeaseID][]string{}
	for _, kv := range resp.Kvs {
		if id := clientv3.LeaseID(kv.Lease); id != clientv3.NoLease {
			byLease[id] = append(byLease[id], string(kv.Key))
		}
	}
	return byLease
}

// leaseOf returns the lease of an entry under /team/.
func leaseOf(t *testing.T, root *clientv3.Client, e driver.Entry) clientv3.LeaseID {
	resp, err := root.Get(t.Context(), path.Join("/team", e.Queue.Space, e.Queue.Name, e.ID))
	require.NoError(t, err)
	return clientv3.LeaseID(resp.Kvs[0].Lease)
}

// holdMany acquires n locks with each method that creates entries.
func holdMany(t *testing.T, c *recipes.Client, n int) {
	locks := map[string]recipes.Locker[*recipes.Hold]{}
	queue, err := recipes.NewQueue[int](c, "work", nil)
	require.NoError(t, err)
	for i := range n {
		locks[fmt.Sprint("multi", i)] = mutex(t, c, fmt.Sprint("multi", i))
		require.NoError(t, lock(t, c, fmt.Sprint("single", i)).Publish(t.Context(), i))
		semaphore, err := c.Semaphore(fmt.Sprint("semaphore", i), 2, nil)
		require.NoError(t, err)
		locktest.Lock(t, semaphore.Lock)
		_, err = queue.Put(t.Context(), i, nil)
		require.NoError(t, err)
		_, err = queue.Take(t.Context())
		require.NoError(t, err)
	}
	multi, err := recipes.NewMulti(locks)
	require.NoError(t, err)
	_, err = multi.Lock(t.Context())
	require.NoError(t, err)
}

// TestOrdinaryUserHasSmallLeases bounds the keys that etcd authorizes for each put.
func TestOrdinaryUserHasSmallLeases(t *testing.T) {
	t.Parallel()
	server := startAuthServer(t, quiet.TTL)
	root := rootClient(t, server)
	c := dial(t, "etcd://"+server.Addr(), teamOptions())
	history, _ := recipetest.Follow(t, dial(t, "etcd://"+server.Addr(), teamOptions()), recipes.Position{})
	holdMany(t, c, 100)
	leases := keysByLease(t, root)
	require.LessOrEqual(t, len(leases), 9)
	for _, keys := range leases {
		require.LessOrEqual(t, len(keys), 64+4, keys) // besides the entries, a lease has its own key and deduplication keys
	}

	require.NoError(t, c.Close())
	require.Empty(t, keysByLease(t, root))
	history.Shows(t, "multi99", "mutex  holds, session")
}

func TestAdministratorHasOneLease(t *testing.T) {
	t.Parallel()
	server := startAuthServer(t, quiet.TTL)
	holdMany(t, dial(t, "etcd://"+server.Addr(), &etcd.Options{Root: "/team", User: "root", Password: "rootpw"}), 40)
	require.Len(t, keysByLease(t, rootClient(t, server)), 1)
}

func TestSessionDependsOnEveryLease(t *testing.T) {
	t.Parallel()
	server := startAuthServer(t, quiet.TTL)
	root, sess := rootClient(t, server), connectStore(t, teamStore(t, server))
	entries := enterMany(t, sess, 200)
	before := server.Calls()["LeaseKeepAlive"]
	require.NoError(t, sess.Renew(t.Context()))
	require.Equal(t, 4, server.Calls()["LeaseKeepAlive"]-before)

	_, err := root.Revoke(t.Context(), leaseOf(t, root, entries[100]))
	require.NoError(t, err)
	require.ErrorIs(t, sess.Renew(t.Context()), driver.ErrSessionOver)
}

func TestUnusedLeasesAreRevoked(t *testing.T) {
	t.Parallel()
	server := startAuthServer(t, quiet.TTL)
	root, sess := rootClient(t, server), connectStore(t, teamStore(t, server))
	entries := enterMany(t, sess, 130)
	for _, own := range entries[:129] {
		require.NoError(t, sess.Leave(t.Context(), own))
	}
	for range 130 { // a rejected entry takes no room either
		_, _, err := sess.Enter(t.Context(), driver.Queue{Space: driver.SpaceLock, Name: "large"}, []byte(strings.Repeat("x", 3<<20)))
		require.Error(t, err)
	}
	require.NoError(t, sess.Renew(t.Context()))
	eventually(t, "only the session's lease and that of the last entry to remain", func() bool {
		list, err := root.Leases(t.Context())
		return err == nil && len(list.Leases) == 2
	})
	require.NotZero(t, leaseOf(t, root, entries[129]))
}

// TestLeaseCatchesUpWithRenewal renews the session while the reply to the grant of an extra lease is in transit.
func TestLeaseCatchesUpWithRenewal(t *testing.T) {
	t.Parallel()
	server := startAuthServer(t, quiet.TTL)
	var connected atomic.Pointer[driver.Session]
	sess := connectStore(t, teamStore(t, server, func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := invoke(ctx, method, req, reply, conn, opts...)
		if sess := connected.Load(); sess != nil && method == pb.Lease_LeaseGrant_FullMethodName {
			require.NoError(t, (*sess).Renew(testwait.Context(t)))
		}
		return err
	}))
	connected.Store(&sess)
	before := server.Calls()["LeaseKeepAlive"]
	enterMany(t, sess, 65)
	require.Equal(t, 2, server.Calls()["LeaseKeepAlive"]-before, "one renewal of each lease")
}
