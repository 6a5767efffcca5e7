package etcd_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// TestSuddenDelayKeepsConnection makes every address slower than the silence limit while a lock is held.
func TestSuddenDelayKeepsConnection(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for name, c := range map[string]struct {
		addrs int
		delay time.Duration // in each direction
	}{
		"several addresses": {3, 900 * time.Millisecond},
		"one address":       {1, 1800 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := startFronted(t, etcdtest.Start(t))
			var used sync.Map // the connections that carried requests for the lock
			for i, link := range f.links {
				link.Observe(func(conn int, _ faultlink.Direction, data []byte) {
					if strings.Contains(string(data), "/lock/job") {
						used.Store([2]int{i, conn}, nil)
					}
				})
			}
			client := dial(t, "etcd://"+strings.Join(f.addrs[:c.addrs], ","), &etcd.Options{TTL: time.Minute})
			hold := lock(t, client, "job")
			eventually(t, "the session's watch", func() bool { return f.Calls()["Watch"] > 0 })
			_, err := client.Inspect(t.Context(), "job") // no earlier reply may arrive during the delay
			require.NoError(t, err)
			for _, link := range f.links {
				link.Delay(c.delay, 0)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			defer cancel()
			_, _ = client.Inspect(ctx, "job") // may time out
			for _, link := range f.links {
				link.Delay(0, 0)
			}
			unlock(t, hold)
			connections := 0
			for range used.Range {
				connections++
			}
			require.Equal(t, 1, connections)
		})
	}
}

// TestFailoverKeepsAuthToken counts logins. Each costs the server a slow hash, when it can least afford one.
func TestFailoverKeepsAuthToken(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for name, fail := range map[string]func(*faultlink.Link){
		"killed": (*faultlink.Link).Refuse,
		"silent": func(l *faultlink.Link) { l.Stall(faultlink.Both) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := startFronted(t, startAuthServer(t, 0))
			_, err := rootClient(t, f.Server).RoleGrantPermission(t.Context(), "team", "/lockctl/", "/lockctl0",
				clientv3.PermissionType(clientv3.PermReadWrite))
			require.NoError(t, err)
			before := f.Calls()["Authenticate"]
			client := dial(t, f.url(), &etcd.Options{User: "team", Password: "secret", TTL: 8 * time.Second})
			hold := lock(t, client, "job")
			eventually(t, "the session's streams", func() bool { return f.Calls()["LeaseKeepAlive"] > 0 && f.Calls()["Watch"] > 0 })
			calls := f.Calls()
			fail(f.links[f.latest.Load()])
			ctx, cancel := context.WithTimeout(t.Context(), 600*time.Millisecond)
			defer cancel()
			_, _ = client.Inspect(ctx, "job") // an unanswered call casts doubt on the token
			eventually(t, "new streams", func() bool {
				return f.Calls()["LeaseKeepAlive"] > calls["LeaseKeepAlive"] && f.Calls()["Watch"] > calls["Watch"]
			})
			unlock(t, hold)
			require.Equal(t, 1, f.Calls()["Authenticate"]-before)
		})
	}
}

// TestImpatientCallsShareLogin lets a token expire on a server that needs longer for a login than any caller waits.
func TestImpatientCallsShareLogin(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	var expired atomic.Bool
	var logins atomic.Int64
	server := startIntercepted(t, func(ctx context.Context, req any) error {
		if !expired.Load() {
			return nil
		}
		if _, login := req.(*pb.AuthenticateRequest); !login {
			return rpctypes.ErrGRPCInvalidAuthToken
		}
		logins.Add(1)
		err := retry.Sleep(ctx, time.Second)
		expired.Store(err != nil)
		return err
	})
	enableAuth(t, server.Client(t))
	client := dial(t, "etcd://"+server.Addr(), teamOptions())
	expired.Store(true)
	eventually(t, "a reply", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
		defer cancel()
		_, err := client.Inspect(ctx, "job")
		return err == nil
	})
	require.EqualValues(t, 1, logins.Load())
}

// A busy machine can make a few requests slow enough to cause a check.
func TestPromptMemberIsNotChecked(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	const cycles = 200
	server := etcdtest.Start(t)
	client := dial(t, "etcd://"+server.Addr(), &etcd.Options{TTL: time.Minute})
	for range cycles {
		require.NoError(t, lock(t, client, "job").Unlock(t.Context()))
	}
	require.Less(t, server.Calls()[etcdtest.HealthCheck], cycles/4)
}
