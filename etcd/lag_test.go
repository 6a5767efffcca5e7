package etcd_test

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A silentWatchStream delivers no events.
type silentWatchStream struct{ grpc.ClientStream }

func (s silentWatchStream) RecvMsg(m any) error {
	for {
		if err := s.ClientStream.RecvMsg(m); err != nil {
			return err
		}
		if resp, ok := m.(*pb.WatchResponse); !ok || len(resp.Events) == 0 {
			return nil
		}
	}
}

// TestRenewalRevealsDeletionBeforeWatchEvent covers a slow watch, which etcd does not order with renewals or reads.
func TestRenewalRevealsDeletionBeforeWatchEvent(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		maxTxnOps string
		holds     int
		inOne     bool // one renewal checks all holds
	}{
		"one hold":         {"128", 1, true},
		"64 holds":         {"128", 64, true},
		"200 holds":        {"128", 200, false},
		"low server limit": {"16", 40, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := etcdtest.StartInstalled(t, "--max-txn-ops", c.maxTxnOps)
			client, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{
				grpc.WithChainStreamInterceptor(func(
					ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
				) (grpc.ClientStream, error) {
					stream, err := open(ctx, desc, conn, method, opts...)
					return silentWatchStream{stream}, err
				}),
			}})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, client.Close()) })
			session := connectStore(t, etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout))
			verifier := session.(driver.Verifier)
			entries := make([]driver.Entry, c.holds)
			for i := range entries {
				entries[i], _, err = session.Enter(t.Context(), driver.Queue{Space: driver.SpaceLock, Name: strconv.Itoa(i)}, nil)
				require.NoError(t, err)
				_, err = verifier.Verify(t.Context(), entries[i:i+1])
				require.NoError(t, err)
			}
			require.NoError(t, session.Renew(t.Context()))
			for _, own := range entries {
				require.True(t, verifier.Watches(own), "an entry that exists needs no second verification")
			}

			last := entries[c.holds-1]
			_, err = client.Delete(t.Context(), queueKey("/test", last.Queue.Name), clientv3.WithPrefix())
			require.NoError(t, err)
			renewals := 0
			eventually(t, "a renewal to cast doubt on the entry", func() bool {
				require.NoError(t, session.Renew(t.Context()))
				renewals++
				return !verifier.Watches(last)
			})
			require.True(t, renewals == 1 || !c.inOne, "%d renewals", renewals)
			gone, err := verifier.Verify(t.Context(), []driver.Entry{last})
			require.NoError(t, err)
			require.Equal(t, []bool{true}, gone)
		})
	}
}

func TestLagCheckCost(t *testing.T) {
	t.Parallel()
	const renewals = 5
	server := etcdtest.Start(t)
	session := connectStore(t, etcd.NewStore(server.Client(t), "/test", quiet.TTL, quiet.Timeout))
	checks := func() int {
		before := server.Calls()[etcdtest.LagCheck]
		for range renewals {
			require.NoError(t, session.Renew(t.Context()))
		}
		return server.Calls()[etcdtest.LagCheck] - before
	}
	var entries []driver.Entry
	for _, name := range []string{"a", "b", "c"} {
		own, _, err := session.Enter(t.Context(), driver.Queue{Space: driver.SpaceLock, Name: name}, nil)
		require.NoError(t, err)
		entries = append(entries, own)
	}
	require.Zero(t, checks(), "short holds are not verified")

	_, err := session.(driver.Verifier).Verify(t.Context(), entries)
	require.NoError(t, err)
	require.Equal(t, renewals, checks(), "one read covers all long holds")

	for _, own := range entries {
		require.NoError(t, session.Leave(t.Context(), own))
	}
	eventually(t, "the checks to end with the holds", func() bool { return checks() == 0 })
}

// TestIdleHolderOutlivesAuthToken uses the installed etcd, 3.4 on Debian 12, where a caller-supplied client that tries
// to replace its token repeats the login until it times out.
func TestIdleHolderOutlivesAuthToken(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	addr := etcdtest.StartInstalled(t, "--bcrypt-cost=4")
	var logins atomic.Int64
	countLogins := grpc.WithChainUnaryInterceptor(func(
		ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		if method == pb.Auth_Authenticate_FullMethodName && ctx.Err() == nil {
			logins.Add(1)
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	})
	connectAs := func(user, password string) *clientv3.Client {
		c, err := clientv3.New(clientv3.Config{
			Endpoints: []string{addr}, Username: user, Password: password, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{countLogins},
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	enableAuth(t, connectAs("", ""))
	c, err := etcd.Open(t.Context(), connectAs("team", "secret"), &etcd.Options{
		Root: "/team", TTL: 8 * time.Second, Client: recipes.ClientOptions{RenewalsPerTTL: 8, CloseTimeout: 100 * time.Millisecond},
	})
	require.NoError(t, err)
	defer c.Close() // fails without a token
	hold := lock(t, c, "job")
	awaitRenewals := func() {
		for range 4 {
			old := hold.Deadline()
			eventually(t, "a renewal", func() bool { return hold.Deadline().After(old) || hold.Context().Err() != nil })
			require.NoError(t, context.Cause(hold.Context()))
		}
	}
	awaitRenewals()
	_, err = connectAs("root", "rootpw").UserChangePassword(t.Context(), "team", "secret") // invalidates the token
	require.NoError(t, err)
	logins.Store(0)
	awaitRenewals()
	require.Less(t, logins.Load(), int64(10))
}
