package etcd_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// startIntercepted starts a server that calls before for each unary request, and fails the request if before does.
func startIntercepted(t *testing.T, before func(ctx context.Context, req any) error) *etcdtest.Server {
	o := etcdtest.Options()
	o.GRPC = []grpc.ServerOption{grpc.ChainUnaryInterceptor(
		func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if err := before(ctx, req); err != nil {
				return nil, err
			}
			return handle(ctx, req)
		})}
	return etcdtest.StartWith(t, o)
}

// TestClientLeavesDegradedMember covers members that keep their connection alive, but stop completing requests.
func TestClientLeavesDegradedMember(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	hang := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	reject := func(context.Context) error { return rpctypes.ErrGRPCRequestTooManyRequests }
	lockOnce := func(t *testing.T, c *recipes.Client) { unlock(t, lock(t, c, "job")) }
	for _, c := range []struct {
		name       string
		fail       func(context.Context) error
		localReads bool // the member still serves serializable reads
		use        func(*testing.T, *recipes.Client)
	}{
		{"local reads hang too", hang, false, lockOnce},
		{"too far behind", reject, true, lockOnce},
		{"short timeouts", hang, true, func(t *testing.T, c *recipes.Client) {
			eventually(t, "a reply", func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
				defer cancel()
				_, err := c.Objects(ctx, recipes.Filter{})
				return err == nil
			})
		}},
		{"only a watch", hang, true, func(t *testing.T, c *recipes.Client) {
			v := startViewer(t, c)
			v.until(t, "the lock", func() bool { return v.locks["other"] == 1 })
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var broken atomic.Value // the address through which requests fail
			f := startFronted(t, startIntercepted(t, func(ctx context.Context, req any) error {
				read, _ := req.(*pb.RangeRequest)
				authority := strings.Join(metadata.ValueFromIncomingContext(ctx, ":authority"), "")
				if broken.Load() != authority || c.localReads && read.GetSerializable() {
					return nil
				}
				return c.fail(ctx)
			}))
			lock(t, dial(t, "etcd://"+f.Addr(), nil), "other")
			client := dial(t, f.url(), nil)
			broken.Store(f.addrs[f.latest.Load()])
			defer broken.Store("")
			c.use(t, client)
		})
	}
}

// TestLargeReplyKeepsConnection reads a page that outlasts the caller's timeout, and delays the checks behind it.
func TestLargeReplyKeepsConnection(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for name, bytesPerSecond := range map[string]int{
		"arrives between checks": 512 << 10,
		"delays several checks":  192 << 10,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := startFronted(t, etcdtest.Start(t))
			putItems(t, f.Client(t), "/lockctl", "work", 8, 128<<10)
			c, checking := etcd.DialWithCheckState(t, f.url(), &etcd.Options{TTL: time.Minute})
			for _, link := range f.links {
				link.Throttle(bytesPerSecond)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := c.Objects(ctx, recipes.Filter{})
			require.ErrorIs(t, err, context.DeadlineExceeded)
			eventually(t, "the page to arrive", func() bool { return f.links[f.latest.Load()].Buffered() == 0 })
			eventually(t, "the checks to end", func() bool { return !checking() })
			_, err = c.Inspect(testwait.Context(t), "job")
			require.NoError(t, err)
			require.Equal(t, 1, f.usedConnections())
		})
	}
}

// TestLateLargeReplyKeepsConnection delays the start of a page until the client is trying another member.
func TestLateLargeReplyKeepsConnection(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := startFronted(t, etcdtest.Start(t))
	putItems(t, f.Client(t), "/lockctl", "work", 4, 128<<10)
	c := dial(t, f.url(), &etcd.Options{TTL: time.Minute})
	own := f.links[f.latest.Load()]
	others := slices.DeleteFunc(slices.Clone(f.links), func(link *faultlink.Link) bool { return link == own })
	for _, link := range f.links {
		link.Throttle(256 << 10)
		link.Stall(faultlink.Replies)
	}
	listed := make(chan error, 1)
	go func() {
		_, err := c.Objects(testwait.Context(t), recipes.Filter{})
		listed <- err
	}()
	eventually(t, "the page", func() bool { return own.Buffered() > 256<<10 })
	eventually(t, "an attempt on another member", func() bool { return others[0].Buffered()+others[1].Buffered() > 0 })
	for _, link := range slices.Insert(others, 0, own) {
		link.Resume()
	}
	require.NoError(t, <-listed)
	require.Equal(t, 1, f.usedConnections())
}

// TestClientLeavesConnectionThatDiesDuringLargeReply silences the connection after the client has decided to stay.
func TestClientLeavesConnectionThatDiesDuringLargeReply(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := startFronted(t, etcdtest.Start(t))
	putItems(t, f.Client(t), "/lockctl", "work", 8, 128<<10)
	c := dial(t, f.url(), &etcd.Options{TTL: time.Minute})
	own := f.links[f.latest.Load()]
	own.Throttle(256 << 10)
	listed := make(chan error, 1)
	go func() {
		_, err := c.Objects(testwait.Context(t), recipes.Filter{})
		listed <- err
	}()
	eventually(t, "the page", func() bool { return own.Buffered() > 768<<10 })
	eventually(t, "half of it to arrive", func() bool { return own.Buffered() < 512<<10 })
	own.Abandon()
	own.Resume()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // the race would last another 8 s
	defer cancel()
	_, err := c.Inspect(ctx, "job")
	require.NoError(t, err)
	require.NoError(t, <-listed)
}

// TestClientLeavesDegradedMemberThatSendsData watches large values on a member that completes no other request.
func TestClientLeavesDegradedMemberThatSendsData(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	var broken atomic.Value // the address through which requests hang
	f := startFronted(t, startIntercepted(t, func(ctx context.Context, _ any) error {
		if broken.Load() == strings.Join(metadata.ValueFromIncomingContext(ctx, ":authority"), "") {
			<-ctx.Done()
		}
		return ctx.Err()
	}))
	c, writer := dial(t, f.url(), &etcd.Options{TTL: time.Minute}), f.Client(t)
	startViewer(t, c)
	broken.Store(f.addrs[f.latest.Load()])
	defer broken.Store("")
	inspected := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second) // a race that the client stays in lasts 10 s
		defer cancel()
		_, err := c.Inspect(ctx, "job")
		inspected <- err
	}()
	eventually(t, "a reply", func() bool {
		putItems(t, writer, "/lockctl", "work", 1, 4<<10)
		return len(inspected) > 0
	})
	require.NoError(t, <-inspected)
}

// TestSwapAfterElectionIsNotAborted rejects a write until the driver has seen the new term. No copy was lost in the
// election, so the outcome must not be reported as unknown.
func TestSwapAfterElectionIsNotAborted(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	cluster := etcdtest.StartCluster(t, 3)
	leader := cluster.Leader(t)
	follower := cluster.Members[(slices.Index(cluster.Members, leader)+1)%3]
	var term, rejections atomic.Uint64
	var electing atomic.Bool
	client := newEtcdClient(t, follower.Addr(), func(
		ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		if method == pb.KV_Txn_FullMethodName && electing.Load() {
			rejections.Add(1)
			return rpctypes.ErrGRPCNoLeader
		}
		err := invoke(ctx, method, req, reply, conn, opts...)
		if read, ok := reply.(*pb.RangeResponse); ok && err == nil {
			term.Store(read.Header.RaftTerm)
		}
		return err
	})
	store := etcd.NewStore(client, "/test", 4*time.Second, time.Hour)
	list := func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := store.List(ctx, driver.Scope{Space: driver.SpaceRegister, Name: "r"})
		return err == nil
	}
	eventually(t, "the first term", list)
	first := term.Load()
	electing.Store(true)
	swapped := make(chan error, 1)
	go func() {
		_, err := store.Swap(testwait.Context(t), driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: "r"}}, []byte("{}"))
		swapped <- err
	}()
	eventually(t, "a rejection", func() bool { return rejections.Load() > 0 })
	leader.Stop()
	eventually(t, "the next term", func() bool { return list() && term.Load() > first })
	seen := rejections.Load()
	eventually(t, "more attempts", func() bool { return len(swapped) > 0 || rejections.Load() > seen+8 })
	electing.Store(false)
	require.NoError(t, <-swapped)
}

// TestSlowLoginCompletes uses a server that needs longer for a password than the timeout of a request.
func TestSlowLoginCompletes(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := startIntercepted(t, func(ctx context.Context, req any) error {
		if _, login := req.(*pb.AuthenticateRequest); login {
			select {
			case <-time.After(3200 * time.Millisecond):
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	})
	enableAuth(t, server.Client(t))
	dial(t, "etcd://"+server.Addr(), teamOptions())
}

// TestAbandonedHandshakeIsNotReported uses a network so slow that gRPC tries a second member, and then cancels that
// attempt. The members have different names.
func TestAbandonedHandshakeIsNotReported(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	ca := testcert.NewAuthority(t, "ca")
	f := startFronted(t, startTLSServer(t, ca, "tls-a.test", "tls-b.test", "tls-c.test"))
	for i, name := range []string{"tls-a.test", "tls-b.test", "tls-c.test"} {
		hosts.Store(name, "127.0.0.1")
		f.addrs[i] = strings.Replace(f.addrs[i], "127.0.0.1", name, 1)
		f.links[i].Delay(200*time.Millisecond, 0)
	}
	cert, key := ca.Client(t)
	c := dial(t, f.url()+"?cacert="+ca.File+"&cert="+cert+"&key="+key, nil)
	for _, link := range f.links {
		link.Stall(faultlink.Both)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err := c.Inspect(ctx, "job")
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NotContains(t, err.Error(), "TLS")
}
