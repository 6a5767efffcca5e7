package etcd_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func clusterURL(cluster *etcdtest.Cluster) string {
	return "etcd://" + strings.Join(cluster.Addrs(), ",")
}

// TestClusterHandoffSurvivesMemberStop stops each member in turn, starting with the leader.
func TestClusterHandoffSurvivesMemberStop(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	cluster := etcdtest.StartCluster(t, 3)
	opts := &etcd.Options{TTL: time.Minute}
	a, b := dial(t, clusterURL(cluster), opts), dial(t, clusterURL(cluster), opts)
	v := startViewer(t, a)
	leader := cluster.Leader(t)
	members := []*etcdtest.Server{leader}
	for _, m := range cluster.Members {
		if m != leader {
			members = append(members, m)
		}
	}
	for _, m := range members {
		hold, waiter := contend(t, a, b)
		m.Stop()
		require.NoError(t, hold.Context().Err())
		unlock(t, hold)
		next := waiter.Granted(t)
		require.Greater(t, next.Token(), hold.Token())
		unlock(t, next)
		v.until(t, "the watch to show that the lock is free", func() bool { return v.locks["job"] == 0 })
		m.Start(t)
		cluster.Leader(t)
	}
}

// TestClusterHandoffSurvivesPartition partitions the member that serves the waiter's watch.
func TestClusterHandoffSurvivesPartition(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	cluster := etcdtest.StartCluster(t, 3)
	opts := &etcd.Options{TTL: time.Minute}
	a := dial(t, clusterURL(cluster), opts)
	hold := lock(t, a, "job")
	var before []int
	eventually(t, "the holder's watches on its session and its inbox", func() bool {
		before = watchCounts(cluster)
		return sum(before) == 2
	})
	b := dial(t, clusterURL(cluster), opts)
	waiter := lockAsync(context.Background(), mutex(t, b, "job"))
	suite.WaitForEntries(t, a, "job", 2)
	var serving *etcdtest.Server
	eventually(t, "the waiter's watches, including the one on its predecessor", func() bool {
		now := watchCounts(cluster)
		for i := range now {
			if now[i] >= before[i]+2 { // the watches on the session and the predecessor share a stream
				serving = cluster.Members[i]
			}
		}
		return sum(now) == 5
	})
	require.NotNil(t, serving)
	partitionMember(t, cluster, serving)
	cut := time.Now()
	unlock(t, hold)
	next := waiter.Granted(t)
	t.Logf("granted %v after the member was partitioned", time.Since(cut).Round(time.Millisecond))
	unlock(t, next)
	cluster.Rejoin(serving)
	unlock(t, lock(t, b, "job"))
}

// A laggingReads fixture is a client that sends serializable reads to a follower, which a test can partition, and all
// other requests to the leader.
type laggingReads struct {
	cluster  *etcdtest.Cluster
	follower *etcdtest.Server
	client   *clientv3.Client
	session  driver.Session
	store    driver.Store

	dropReply    atomic.Bool // drop the reply to the next transaction
	readFollower atomic.Bool // a read went to the follower
}

func newLaggingReads(t *testing.T) *laggingReads {
	f := &laggingReads{cluster: etcdtest.StartCluster(t, 3)}
	leader := f.cluster.Leader(t)
	f.follower = f.cluster.Members[0]
	if f.follower == leader {
		f.follower = f.cluster.Members[1]
	}
	local := f.follower.Client(t)
	f.client = newEtcdClient(t, leader.Addr(), func(
		ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		if read, ok := req.(*pb.RangeRequest); ok && read.Serializable {
			f.readFollower.Store(true)
			return local.ActiveConnection().Invoke(ctx, method, req, reply, opts...)
		}
		err := invoke(ctx, method, req, reply, conn, opts...)
		if _, ok := req.(*pb.TxnRequest); ok && err == nil && f.dropReply.CompareAndSwap(true, false) {
			return status.Error(codes.Unavailable, "reply lost")
		}
		return err
	})
	f.store = etcd.NewStore(f.client, "/test", quiet.TTL, quiet.Timeout)
	f.session = connectStore(t, f.store)
	return f
}

// TestClusterAheadIgnoresLaggingMember checks that once List has shown that an entry is gone, a lagging member cannot
// make it reappear.
func TestClusterAheadIgnoresLaggingMember(t *testing.T) {
	t.Parallel()
	f := newLaggingReads(t)
	ctx := context.Background()
	queue := driver.Queue{Space: driver.SpaceLock, Name: "job"}
	own, _, err := f.session.Enter(ctx, queue, nil)
	require.NoError(t, err)
	eventually(t, "the member to have the entry", func() bool {
		_, err := f.session.Ahead(ctx, own)
		return err == nil && f.readFollower.Load()
	})
	partitionMember(t, f.cluster, f.follower)
	_, err = f.client.Delete(ctx, "/test/lock/job/"+own.ID)
	require.NoError(t, err)
	entries, err := f.store.List(ctx, driver.Scope{Space: queue.Space, Name: queue.Name})
	require.NoError(t, err)
	require.Empty(t, entries)
	_, err = f.session.Ahead(ctx, own)
	require.ErrorIs(t, err, driver.ErrGone)
}

// TestClusterEnterIgnoresLaggingMember drops the reply to Enter, so the retry reads the queue from a partitioned
// member. The entry's absence there must not be mistaken for its removal.
func TestClusterEnterIgnoresLaggingMember(t *testing.T) {
	t.Parallel()
	f := newLaggingReads(t)
	session, ctx := f.session, context.Background()
	queue := driver.Queue{Space: driver.SpaceLock, Name: "job"}
	first, _, err := session.Enter(ctx, queue, nil)
	require.NoError(t, err)
	partitionMember(t, f.cluster, f.follower)

	f.dropReply.Store(true)
	own, ahead, err := session.Enter(ctx, queue, nil)
	require.NoError(t, err)
	require.False(t, f.dropReply.Load())
	require.True(t, f.readFollower.Load(), "the lagging member was read")
	require.NotNil(t, ahead)
	require.Equal(t, first.ID, ahead.ID)
	require.NoError(t, session.Leave(ctx, own))
	require.NoError(t, session.Leave(ctx, first))
}

// partitionMember isolates a member and waits until the others commit without it.
func partitionMember(t testing.TB, cluster *etcdtest.Cluster, member *etcdtest.Server) {
	t.Helper()
	ctx := context.Background()
	behind := member.Client(t)
	var others []string
	for _, m := range cluster.Members {
		if m != member {
			others = append(others, m.Addr())
		}
	}
	ahead := member.ClientAt(t, others...)
	cluster.Isolate(member)
	eventually(t, "the other members to commit", func() bool {
		written, err := ahead.Put(ctx, "/elsewhere", "")
		if err != nil {
			return false
		}
		seen, err := behind.Get(ctx, "/elsewhere", clientv3.WithSerializable())
		require.NoError(t, err)
		return seen.Header.Revision < written.Header.Revision
	})
}

func sum(numbers []int) int {
	total := 0
	for _, n := range numbers {
		total += n
	}
	return total
}

// watchCounts returns how many watch requests each member has received.
func watchCounts(cluster *etcdtest.Cluster) []int {
	var n []int
	for _, m := range cluster.Members {
		n = append(n, m.Calls()["Watch"])
	}
	return n
}

// TestClusterClientsOfPartitionedMemberLoseLocks uses clients that know only that member. They must lose their locks
// and queue entries in time, and not flood the member with requests.
func TestClusterClientsOfPartitionedMemberLoseLocks(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	cluster := etcdtest.StartCluster(t, 3)
	cluster.Leader(t)
	member := cluster.Members[0]
	opts := &etcd.Options{TTL: 3 * time.Second}
	a, b := dial(t, "etcd://"+member.Addr(), opts), dial(t, "etcd://"+member.Addr(), opts)
	other := dial(t, "etcd://"+cluster.Members[1].Addr(), nil)
	hold := lock(t, a, "job")
	waiter := lockAsync(context.Background(), mutex(t, b, "job"))
	suite.WaitForEntries(t, other, "job", 2)
	next := lockAsync(context.Background(), mutex(t, other, "job"))

	partitionMember(t, cluster, member)
	before := member.Calls()
	testwait.Await(t, hold.Context().Done(), "the hold to be lost")
	waiter.Wait(t)
	require.ErrorIs(t, waiter.Err, recipes.ErrLost)
	require.ErrorIs(t, context.Cause(hold.Context()), recipes.ErrLost)
	total := 0
	for method, n := range member.Calls() {
		if method != "Status" {
			total += n - before[method]
		}
	}
	require.Less(t, total, 200, "requests to the member: %v, before %v", member.Calls(), before)
	unlock(t, next.Granted(t))
	cluster.Rejoin(member)
	unlock(t, lock(t, a, "job"))
	unlock(t, lock(t, b, "job"))
}

// TestClusterFailsOverFromUnresponsiveMember stalls the connection to each member in turn.
func TestClusterFailsOverFromUnresponsiveMember(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	cluster := etcdtest.StartCluster(t, 3)
	for i := range cluster.Members {
		var links []*faultlink.Link
		var addrs []string
		for _, m := range cluster.Members {
			links = append(links, newLink(t, m.Addr()))
			addrs = append(addrs, links[len(links)-1].Addr())
		}
		c, err := etcd.Dial(context.Background(), "etcd://"+strings.Join(addrs, ","), &etcd.Options{TTL: time.Minute})
		require.NoError(t, err)
		for range addrs { // establish a connection to every member
			_, err := c.Objects(context.Background(), recipes.Filter{})
			require.NoError(t, err)
		}
		links[i].Stall(faultlink.Both)
		hold := lock(t, c, "job")
		unlock(t, hold)
		require.NoError(t, c.Close())
		require.Empty(t, keys(t, cluster.Members[i], "/lockctl/"))
		links[i].Resume()
	}
}

// TestFailoverBehindLoadBalancer gives the client one address for a whole cluster. The load balancer routes new
// connections to a second member, and then the first member fails.
func TestFailoverBehindLoadBalancer(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for name, fail := range map[string]func(*etcdtest.Cluster, *faultlink.Link){
		"partitioned member":  func(c *etcdtest.Cluster, _ *faultlink.Link) { partitionMember(t, c, c.Members[0]) },
		"unresponsive member": func(_ *etcdtest.Cluster, l *faultlink.Link) { l.Stall(faultlink.Both) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := etcdtest.StartCluster(t, 3)
			cluster.Leader(t)
			first := newLink(t, cluster.Members[0].Addr())
			balancer := newLink(t, first.Addr())

			c := dial(t, "etcd://"+balancer.Addr(), nil)
			hold := lock(t, c, "job")
			balancer.Retarget(cluster.Members[1].Addr())
			fail(cluster, first)
			_, err := c.Objects(t.Context(), recipes.Filter{})
			require.NoError(t, err)
			unlock(t, lock(t, c, "next"))
			unlock(t, hold)
		})
	}
}
