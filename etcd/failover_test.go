package etcd_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A frontedServer is one server behind several links, which a client takes for the members of a cluster.
type frontedServer struct {
	*etcdtest.Server
	links []*faultlink.Link
	addrs []string

	latest      atomic.Int64 // index of the link that carried the latest request other than a check
	connections sync.Map     // the keys are pairs of a link's index and a connection's number
}

func startFronted(t *testing.T, server *etcdtest.Server) *frontedServer {
	f := &frontedServer{Server: server}
	for i := range 3 {
		link := newLink(t, server.Addr())
		link.Observe(func(conn int, dir faultlink.Direction, data []byte) {
			const check = "/lockctl/\x18" // the root, followed by the field for a limit
			if dir == faultlink.Requests && strings.Count(string(data), "/lockctl/") > strings.Count(string(data), check) {
				f.latest.Store(int64(i))
				f.connections.Store([2]int{i, conn}, nil)
			}
		})
		f.links, f.addrs = append(f.links, link), append(f.addrs, link.Addr())
	}
	return f
}

func (f *frontedServer) url() string { return "etcd://" + strings.Join(f.addrs, ",") }

// usedConnections returns how many connections have carried requests other than checks.
func (f *frontedServer) usedConnections() (n int) {
	for range f.connections.Range {
		n++
	}
	return n
}

// TestWaiterLeavesSilentMember checks that a renewal also rescues the watch, which sends nothing.
func TestWaiterLeavesSilentMember(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := startFronted(t, etcdtest.Start(t))
	holder := dial(t, "etcd://"+f.Addr(), nil)
	hold, waiter := contend(t, holder, dial(t, f.url(), etcd.WithoutKeepalive(etcd.Options{TTL: 10 * time.Second})))
	eventually(t, "the watches of both clients", func() bool { return f.Calls()["Watch"] >= 5 })
	f.links[f.latest.Load()].Stall(faultlink.Both)
	unlock(t, hold)
	unlock(t, waiter.Granted(t))
}

// TestShortRequestsLeaveSilentMember uses timeouts like those of a rate limiter, which end before a request is stalled.
func TestShortRequestsLeaveSilentMember(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := startFronted(t, etcdtest.Start(t))
	c := dial(t, f.url(), etcd.WithoutKeepalive(etcd.Options{}))
	f.links[f.latest.Load()].Stall(faultlink.Both)
	eventually(t, "a reply", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
		defer cancel()
		_, err := c.Objects(ctx, recipes.Filter{})
		return err == nil
	})
}

// TestClientLeavesUnusableMember covers servers that refuse every request. See sick_test.go for those that lag.
func TestClientLeavesUnusableMember(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for name, refusal := range map[string]error{
		"no leader":        rpctypes.ErrGRPCNoLeader,
		"proxy to nothing": status.Error(codes.Unavailable, "no upstream"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var broken atomic.Value // the address through which requests fail
			server := startIntercepted(t, func(ctx context.Context, _ any) error {
				authority := strings.Join(metadata.ValueFromIncomingContext(ctx, ":authority"), "")
				broken.CompareAndSwap(nil, authority) // whichever member the client tries first
				if broken.Load() == authority {
					return refusal
				}
				return nil
			})
			c := dial(t, startFronted(t, server).url(), nil)
			unlock(t, lock(t, c, "job"))
		})
	}
}

// TestSlowClusterKeepsConnection uses round trips that are long enough to start the checks.
func TestSlowClusterKeepsConnection(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := startFronted(t, etcdtest.Start(t))
	for _, link := range f.links {
		link.Delay(300*time.Millisecond, 0)
	}
	unlock(t, lock(t, dial(t, f.url(), nil), "job"))
	require.Equal(t, 1, f.usedConnections())
}

// TestLostWriteIsResentAfterElection drops a write, as a member does that has forwarded it to a dead leader. The
// request timeout is too long to help.
func TestLostWriteIsResentAfterElection(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	cluster := etcdtest.StartCluster(t, 3)
	leader := cluster.Leader(t)
	follower := cluster.Members[(slices.Index(cluster.Members, leader)+1)%3]
	var writes atomic.Int64
	client := newEtcdClient(t, follower.Addr(), func(
		ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		if method == pb.KV_Txn_FullMethodName && writes.Add(1) == 1 {
			<-ctx.Done()
			return status.FromContextError(ctx.Err()).Err()
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	})
	session := connectStore(t, etcd.NewStore(client, "/test", 4*time.Second, time.Hour))
	entered, stop := make(chan error, 1), make(chan struct{})
	var renewing sync.WaitGroup
	defer renewing.Wait()
	defer close(stop)
	renewing.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(100 * time.Millisecond):
				_ = session.Renew(t.Context()) // fails during the election
			}
		}
	})
	go func() {
		_, _, err := session.Enter(testwait.Context(t), driver.Queue{Space: driver.SpaceLock, Name: "job"}, nil)
		entered <- err
	}()
	eventually(t, "checks of the member", func() bool { return follower.Calls()[etcdtest.HealthCheck] >= 2 })
	if cluster.Leader(t) == leader { // a busy machine can cause an election
		require.EqualValues(t, 1, writes.Load(), "a slow write is not resent")
	}
	leader.Stop()
	require.NoError(t, <-entered)
	require.Len(t, keys(t, follower, "/test/lock/"), 1)
}

// TestUserClientMovesWatchFromSilentMember uses a client without keepalive, so only the driver can rescue the watch.
func TestUserClientMovesWatchFromSilentMember(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := startFronted(t, etcdtest.Start(t))
	user := f.ClientAt(t, f.addrs[0])
	c := openWithClient(t, user, time.Minute)
	defer c.Close()
	hold, waiter := contend(t, dial(t, "etcd://"+f.Addr(), nil), c)
	eventually(t, "the watches of both clients", func() bool { return f.Calls()["Watch"] >= 5 })
	user.SetEndpoints(f.addrs...)
	f.links[0].Stall(faultlink.Both)
	defer f.links[0].Resume()
	unlock(t, hold)
	eventually(t, "the waiter to get the lock", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
		defer cancel()
		_, _ = c.Objects(ctx, recipes.Filter{}) // some of these reveal the silent member
		return !waiter.Waiting()
	})
	require.NoError(t, waiter.Err)
}

// TestSwapWaitsForLeader checks that a rejection by a member without a leader is not an unknown outcome.
func TestSwapWaitsForLeader(t *testing.T) {
	t.Parallel()
	var writes atomic.Int64
	client := newEtcdClient(t, etcdtest.Start(t).Addr(), func(
		ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		if method == pb.KV_Txn_FullMethodName && writes.Add(1) <= 2 {
			return rpctypes.ErrGRPCNoLeader
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	})
	store := etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout)
	_, err := store.Swap(t.Context(), driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: "r"}}, []byte("{}"))
	require.NoError(t, err)
	require.EqualValues(t, 3, writes.Load())
}

// TestDialErrorCoversAllServers uses a cluster without a quorum whose servers fail in different ways.
func TestDialErrorCoversAllServers(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	cluster := etcdtest.StartCluster(t, 3)
	survivor, refused, silent := cluster.Members[0], cluster.Members[1], newLink(t, cluster.Members[0].Addr())
	direct := survivor.Client(t)
	silent.Stall(faultlink.Both)
	refused.Stop()
	cluster.Members[2].Stop()
	eventually(t, "the survivor to lose its leader", func() bool {
		status, err := direct.Status(t.Context(), survivor.Addr())
		return err == nil && status.Leader == 0
	})
	url := "etcd://" + strings.Join([]string{survivor.Addr(), refused.Addr(), silent.Addr(), "gone.test:2379"}, ",") + "?tls=false"
	for _, opts := range withAndWithoutPassword() {
		opts.Client.ConnectTimeout = 2 * time.Second
		_, err := etcd.Dial(t.Context(), url, opts)
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		t.Log(err)
		for _, want := range []string{survivor.Addr() + " has no leader", "connection refused", "no such host", "respond"} {
			require.ErrorContains(t, err, want)
		}
	}
}

// TestClientFollowsNameToNewAddress moves a server while a lock is held. Its old connection goes silent, and a host
// that never responds takes over its old address.
func TestClientFollowsNameToNewAddress(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for name, others := range map[string]string{"alone": "", "listed": ",gone.test:2379"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := etcdtest.Start(t)
			old := newLink(t, server.Addr())
			_, port, _ := net.SplitHostPort(old.Addr())
			serveAt(t, "127.0.0.2:"+port, server.Addr())
			host := name + ".test"
			hosts.Store(host, "127.0.0.1")
			c := dial(t, "etcd://"+host+":"+port+others, etcd.WithoutKeepalive(etcd.Options{TTL: time.Minute}))
			hold := lock(t, c, "job")

			hosts.Store(host, "127.0.0.2")
			old.Stall(faultlink.Both)
			unlock(t, hold)
		})
	}
}

// serveAt forwards connections from addr to target until the test ends.
func serveAt(t *testing.T, addr, target string) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		tier.Unavailable(t, "no second loopback address: "+err.Error())
	}
	link := faultlink.NewWithoutListener(target)
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			link.Serve(conn)
		}
	})
	t.Cleanup(func() {
		require.NoError(t, listener.Close())
		accepting.Wait()
		link.Close()
	})
}

// TestSessionUsesGrantedTTL asks for less than the minimum of a server with default timings.
func TestSessionUsesGrantedTTL(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	o := etcdtest.Options()
	o.Tick = 0
	session := connectStore(t, etcd.NewStore(etcdtest.StartWith(t, o).Client(t), "/test", time.Second, time.Minute))
	require.Equal(t, 2*time.Second, session.TTL())
}
