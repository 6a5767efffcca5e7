package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
)

func etcdBackend(t *testing.T) scriptBackend {
	server := etcdtest.Start(t)
	client := server.Client(t)
	expire := func(tb testing.TB, sessionID string) {
		lease, err := strconv.ParseInt(sessionID, 16, 64)
		require.NoError(tb, err)
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		_, err = client.Revoke(ctx, clientv3.LeaseID(lease))
		require.NoError(tb, err)
	}
	plant := func(tb testing.TB, root, name, value string) {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		lease, err := client.Grant(ctx, 600)
		require.NoError(tb, err)
		key := fmt.Sprintf("%s/lock/%s/%x", root, name, lease.ID)
		_, err = client.Put(ctx, key, value, clientv3.WithLease(lease.ID))
		require.NoError(tb, err)
	}
	litter := func(tb testing.TB, root, name string) {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		all, err := client.Get(ctx, root+"/", clientv3.WithPrefix())
		require.NoError(tb, err)
		for _, kv := range all.Kvs {
			if !strings.Contains(string(kv.Key), "/"+name) {
				continue
			}
			for i, value := range malformedValues(string(kv.Value)) {
				key := strings.Replace(string(kv.Key), "/"+name, fmt.Sprintf("/litter%02d", i), 1)
				_, err := client.Put(ctx, key, value, clientv3.WithLease(clientv3.LeaseID(kv.Lease)))
				if !errors.Is(err, rpctypes.ErrLeaseNotFound) { // the command that wrote the key has exited
					require.NoError(tb, err)
				}
			}
		}
	}
	return scriptBackend{scheme: "etcd", addr: server.Addr(), expire: expire, plant: plant, litter: litter}
}

// TestEtcd runs the scripts that every coordination store must pass.
func TestEtcd(t *testing.T) {
	t.Parallel()
	runScripts(t, etcdBackend(t), "core/*", "detached/*")
}

// TestScripts runs the scripts that do not depend on the store.
func TestScripts(t *testing.T) {
	t.Parallel()
	runScripts(t, etcdBackend(t), "cli/*")
}

func TestUncontendedHoldRequestCount(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	before, start := server.Counts(t), time.Now()
	code, stderr := runSubprocess(t, "etcd://"+server.Addr(), "hold", "a", "--", "true")
	require.Zero(t, code, stderr)
	// The driver resends a request only after 500 ms without a reply, so the counts are exact for a faster run.
	resends := int(time.Since(start) / (500 * time.Millisecond))
	leases, err := client.Leases(t.Context())
	require.NoError(t, err)
	require.Empty(t, leases.Leases)
	after := server.Counts(t)
	writes, reads := after.Proposals-before.Proposals, after.Calls["Range"]-before.Calls["Range"]
	require.GreaterOrEqual(t, writes, 4)
	require.LessOrEqual(t, writes, 4+resends, "open the session, acquire, release, close the session")
	require.LessOrEqual(t, reads, 3+resends, "including the concurrent check for a freeze")
}

// TestDev runs the scripts that start their own servers.
func TestDev(t *testing.T) {
	t.Parallel()
	runScripts(t, scriptBackend{customURL: func(_, _ string) string { return "" }}, "dev/*")
}

// TestCredentials runs the scripts that need a server with authentication enabled.
func TestCredentials(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	check := func(_ any, err error) {
		t.Helper()
		require.NoError(t, err)
	}
	check(client.UserAdd(ctx, "root", "root"))
	check(client.UserGrantRole(ctx, "root", "root"))
	addUser := func(user, role string, permission clientv3.PermissionType) {
		check(client.RoleAdd(ctx, role))
		check(client.RoleGrantPermission(ctx, role, "/allowed/", "/allowed0", permission))
		check(client.UserAdd(ctx, user, "correct-horse"))
		check(client.UserGrantRole(ctx, user, role))
	}
	addUser("someone", "locks", clientv3.PermissionType(clientv3.PermReadWrite))
	addUser("looker", "looks", clientv3.PermissionType(clientv3.PermRead))
	check(client.AuthEnable(ctx))
	runScripts(t, scriptBackend{scheme: "etcd", addr: server.Addr()}, "auth/*")
}
