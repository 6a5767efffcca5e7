package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
)

func etcdService(t *testing.T) scriptService {
	server := etcdtest.Start(t)
	client := server.Client(t)
	expire := func(tb testing.TB, sessionID string) {
		lease, err := strconv.ParseInt(sessionID, 16, 64)
		require.NoError(tb, err)
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		_, err = client.Revoke(ctx, clientv3.LeaseID(lease))
		require.NoError(tb, err)
	}
	plant := func(tb testing.TB, root, name, value string) {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		lease, err := client.Grant(ctx, 600)
		require.NoError(tb, err)
		key := fmt.Sprintf("%s/lock/%s/%x", root, name, lease.ID)
		_, err = client.Put(ctx, key, value, clientv3.WithLease(lease.ID))
		require.NoError(tb, err)
	}
	litter := func(tb testing.TB, root, name string) {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		all, err := client.Get(ctx, root+"/", clientv3.WithPrefix())
		require.NoError(tb, err)
		for _, kv := range all.Kvs {
			if !strings.Contains(string(kv.Key), "/"+name) {
				continue
			}
			for i, value := range rubbish(string(kv.Value)) {
				key := strings.Replace(string(kv.Key), "/"+name, fmt.Sprintf("/litter%02d", i), 1)
				_, err := client.Put(ctx, key, value, clientv3.WithLease(clientv3.LeaseID(kv.Lease)))
				require.NoError(tb, err)
			}
		}
	}
	return scriptService{scheme: "etcd", addr: server.Addr(), expire: expire, plant: plant, litter: litter}
}

// TestEtcd runs the scripts that every engine must pass.
func TestEtcd(t *testing.T) {
	t.Parallel()
	runScripts(t, etcdService(t), "core/*")
}

// TestScripts runs the scripts for which one engine is enough.
func TestScripts(t *testing.T) {
	t.Parallel()
	runScripts(t, etcdService(t), "cli/*")
}

// TestRequestsOfHold counts what a lock that is free costs.
func TestRequestsOfHold(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	before := server.Counts(t)
	code, stderr := runAlone(t, "etcd://"+server.Addr(), "hold", "a", "--", "true")
	require.Zero(t, code, stderr)
	client := server.Client(t)
	require.Eventually(t, func() bool { // lockctl doesn't wait for the end of its session
		leases, err := client.Leases(t.Context())
		return err == nil && len(leases.Leases) == 0
	}, patience, time.Millisecond)
	after := server.Counts(t)
	require.Equal(t, 4, after.Proposals-before.Proposals, "open a session, enter, leave, end the session: %v", after.Calls)
	require.LessOrEqual(t, after.Calls["Range"]-before.Calls["Range"], 3, "reads")
}

// TestDev runs the scripts that start servers of their own.
func TestDev(t *testing.T) {
	t.Parallel()
	runScripts(t, scriptService{fixed: func(_, _ string) string { return "" }}, "dev/*")
}

// TestCredentials runs the scripts against a server that asks for a password.
func TestCredentials(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	steps := []func() error{
		func() error { _, err := client.UserAdd(ctx, "root", "root"); return err },
		func() error { _, err := client.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := client.RoleAdd(ctx, "locks"); return err },
		func() error {
			_, err := client.RoleGrantPermission(ctx, "locks", "/allowed/", "/allowed0", clientv3.PermissionType(clientv3.PermReadWrite))
			return err
		},
		func() error { _, err := client.UserAdd(ctx, "someone", "correct-horse"); return err },
		func() error { _, err := client.UserGrantRole(ctx, "someone", "locks"); return err },
		func() error { _, err := client.RoleAdd(ctx, "looks"); return err },
		func() error {
			_, err := client.RoleGrantPermission(ctx, "looks", "/allowed/", "/allowed0", clientv3.PermissionType(clientv3.PermRead))
			return err
		},
		func() error { _, err := client.UserAdd(ctx, "looker", "correct-horse"); return err },
		func() error { _, err := client.UserGrantRole(ctx, "looker", "looks"); return err },
		func() error { _, err := client.AuthEnable(ctx); return err },
	}
	for _, step := range steps {
		require.NoError(t, step())
	}
	runScripts(t, scriptService{scheme: "etcd", addr: server.Addr()}, "auth/*")
}
