package etcd_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// A sickCluster is three members, of which a test can keep some from applying writes.
type sickCluster struct {
	*etcdtest.Cluster
	leader, follower *etcdtest.Server
}

func startSickCluster(t *testing.T) *sickCluster {
	c := &sickCluster{Cluster: etcdtest.StartCluster(t, 3)}
	c.leader = c.Leader(t)
	c.follower = c.Members[(slices.Index(c.Members, c.leader)+1)%3]
	return c
}

// A placedClient knows all members, but can reach only one until release is called.
type placedClient struct {
	*recipes.Client
	release     func()
	connections sync.Map // the keys are pairs of a member's index and a connection's number
	locked      sync.Map // the keys are the members that got a request about a lock
}

// place returns a client from the function called kind, whose requests and watches start on member.
func (c *sickCluster) place(t *testing.T, kind string, member *etcdtest.Server, ttl time.Duration) *placedClient {
	p := &placedClient{}
	var links []*faultlink.Link
	var addrs []string
	var inUse atomic.Pointer[etcdtest.Server]
	for i, m := range c.Members {
		link := newLink(t, m.Addr())
		link.Observe(func(conn int, _ faultlink.Direction, data []byte) {
			p.connections.Store([2]int{i, conn}, nil)
			if bytes.Contains(data, []byte("marker")) {
				inUse.Store(m)
			} else if bytes.Contains(data, []byte("/lock/")) {
				p.locked.Store(m, nil)
			}
		})
		links, addrs = append(links, link), append(addrs, link.Addr())
	}
	for kind == "Dial" && inUse.Load() != member { // it picks a member at random, and verifies the others
		if p.Client != nil {
			require.NoError(t, p.Close())
		}
		p.Client = dial(t, "etcd://"+strings.Join(addrs, ","), &etcd.Options{TTL: ttl})
		_, err := p.Inspect(testwait.Context(t), "marker")
		require.NoError(t, err)
	}
	for i, m := range c.Members {
		if m != member {
			links[i].Refuse()
		}
	}
	reconnect := func() {}
	if kind == "Open" {
		user := member.ClientAt(t, addrs...)
		p.Client, reconnect = openWithClient(t, user, ttl), user.ActiveConnection().ResetConnectBackoff
		t.Cleanup(func() { require.NoError(t, p.Close()) })
	}
	p.release = func() {
		for _, link := range links {
			link.Resume()
		}
		reconnect()
	}
	return p
}

func (p *placedClient) requireOnly(t *testing.T, member *etcdtest.Server) {
	for used := range p.locked.Range {
		require.True(t, used == member, "the client has moved")
	}
}

// stick keeps the members from applying writes, and gives them one to get stuck on.
func (c *sickCluster) stick(t *testing.T, members ...*etcdtest.Server) (unstick func()) {
	client := c.leader.Client(t)
	var each []func()
	for _, m := range members {
		each = append(each, c.BlockWrites(t, m))
	}
	var writing sync.WaitGroup
	writing.Go(func() { _, _ = client.Put(t.Context(), "/elsewhere", "") }) // has no reply while the leader is stuck
	t.Cleanup(writing.Wait)
	return func() {
		for _, unblock := range each {
			unblock()
		}
	}
}

// awaitRenewedFor waits until the deadline of each hold has advanced by d, and fails if one is lost.
func awaitRenewedFor(t *testing.T, d time.Duration, holds ...*recipes.Hold) {
	t.Helper()
	var targets []time.Time
	for _, hold := range holds {
		targets = append(targets, hold.Deadline().Add(d))
	}
	for i, hold := range holds {
		eventually(t, "renewals", func() bool { return !hold.Deadline().Before(targets[i]) || hold.Context().Err() != nil })
		require.NoError(t, context.Cause(hold.Context()), "hold %d", i)
	}
}

func forEachKind(t *testing.T, test func(t *testing.T, kind string)) {
	tier.RealTime(t)
	t.Parallel()
	for _, kind := range []string{"Dial", "Open"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			test(t, kind)
		})
	}
}

// TestClientsLeaveStuckFollower uses a follower that forwards renewals and answers progress requests, but delivers no events.
func TestClientsLeaveStuckFollower(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind string) {
		const ttl = 10 * time.Second
		c := startSickCluster(t)
		healthy := dial(t, "etcd://"+c.leader.Addr(), nil)
		place := func() *placedClient { return c.place(t, kind, c.follower, ttl) }
		waiter, observer, holder, writer := place(), place(), place(), place()
		first, next := contend(t, healthy, waiter.Client)
		v := startViewer(t, observer.Client)
		kept, deleted := lock(t, holder.Client, "kept"), lock(t, holder.Client, "deleted")
		awaitRenewedFor(t, ttl/8, kept) // the holder and the waiter have their watches
		for _, p := range []*placedClient{waiter, observer, holder, writer} {
			p.release()
		}
		c.stick(t, c.follower)

		unlock(t, first)
		lock(t, healthy, "later")
		_, err := c.leader.Client(t).Delete(t.Context(), queueKey(etcd.DefaultRoot, "deleted"), clientv3.WithPrefix())
		require.NoError(t, err)
		var adding sync.WaitGroup
		for _, client := range []*recipes.Client{healthy, writer.Client, writer.Client} {
			adding.Go(func() { add(t, client) })
		}
		unlock(t, next.Granted(t))
		v.until(t, "a later lock", func() bool { return v.locks["later"] == 1 })
		v.until(t, "a move without an outage", func() bool { return v.lost == 0 })
		testwait.Await(t, deleted.Context().Done(), "the holder to notice the deletion")
		require.ErrorIs(t, context.Cause(deleted.Context()), recipes.ErrLost)
		awaitRenewedFor(t, ttl/8, kept)
		adding.Wait()
		require.EqualValues(t, 4, add(t, healthy))
	})
}

func add(t *testing.T, c *recipes.Client) int64 {
	counter, err := c.Counter("count")
	assert.NoError(t, err)
	n, err := counter.Add(testwait.Context(t), 1)
	assert.NoError(t, err)
	return n
}

func TestNewClientLeavesStuckFollower(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	c := startSickCluster(t)
	url := clusterURL(c.Cluster)
	dial(t, url, nil) // marks the cluster
	c.stick(t, c.follower)
	for i := 0; c.follower.Calls()[etcdtest.HealthCheck] == 0; i++ { // each client picks its first member at random
		client, err := etcd.Dial(t.Context(), url, nil)
		require.NoError(t, err)
		unlock(t, lock(t, client, fmt.Sprint(i)))
		require.NoError(t, client.Close())
	}
}

// TestOnlyMemberIsStuck uses clients that cannot move.
func TestOnlyMemberIsStuck(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind string) {
		const ttl = 3 * time.Second
		c := startSickCluster(t)
		healthy := dial(t, "etcd://"+c.leader.Addr(), nil)
		place := func() *recipes.Client { return c.place(t, kind, c.follower, ttl).Client }
		kept, v := lock(t, place(), "kept"), startViewer(t, place())
		first, stuck := contend(t, healthy, place())
		next := lockAsync(t.Context(), mutex(t, healthy, "job"))
		awaitRenewedFor(t, ttl, kept)
		v.until(t, "a view that was never in doubt", func() bool { return v.lost == 0 })
		require.True(t, stuck.Waiting(), "a member that is current keeps its waiters")
		unstick := c.stick(t, c.follower)
		defer unstick()

		unlock(t, first)
		v.until(t, "the observer to doubt its view", func() bool { return v.lost > 0 })
		unlock(t, next.Granted(t))
		stuck.Wait(t)
		require.ErrorIs(t, stuck.Err, recipes.ErrLost)
		require.ErrorContains(t, stuck.Err, "lags behind")
		require.ErrorContains(t, stuck.Err, "list every member in the URL")
		awaitRenewedFor(t, ttl/8, kept)
		unstick()
		v.until(t, "the observer to recover", func() bool { return v.synced > 1 && v.locks["job"] == 0 })
	})
}

// TestHoldsOutlastStuckLeader uses a leader that renews only the leases of its own clients, while the followers serve reads.
func TestHoldsOutlastStuckLeader(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind string) {
		const ttl = 10 * time.Second
		c := startSickCluster(t)
		stays, moves := c.place(t, kind, c.leader, ttl), c.place(t, kind, c.follower, ttl)
		holds := []*recipes.Hold{lock(t, stays.Client, "stays"), lock(t, moves.Client, "moves")}
		awaitRenewedFor(t, ttl/8, holds...)
		stays.release()
		moves.release()
		awaitRenewedFor(t, ttl/8, holds...) // lets a caller-supplied client connect
		defer c.stick(t, c.leader)()
		awaitRenewedFor(t, ttl, holds...)
		if kind == "Dial" {
			stays.requireOnly(t, c.leader)
		}
	})
}

// TestClientsStayIfAllMembersAreStuck also limits the connections that look for a better member.
func TestClientsStayIfAllMembersAreStuck(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	c := startSickCluster(t)
	p := c.place(t, "Dial", c.follower, time.Minute)
	hold := lock(t, p.Client, "job")
	suite.WaitForEntries(t, p.Client, "job", 1)
	p.release()
	p.connections.Clear()
	unstick := c.stick(t, c.Members...)
	defer unstick()
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
	defer cancel()
	_, err := mutex(t, p.Client, "other").Lock(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	opened := 0
	for range p.connections.Range {
		opened++
	}
	require.Greater(t, opened, 1, "the client has searched")
	require.LessOrEqual(t, opened, 8)

	unstick()
	require.NoError(t, hold.Context().Err())
	p.requireOnly(t, c.follower)
}

func TestIdleClientReadsOncePerRenewal(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	const ttl, renewals = 4 * time.Second, 4
	server := etcdtest.Start(t)
	c := dial(t, "etcd://"+server.Addr(), &etcd.Options{TTL: ttl})
	hold := lock(t, c, "job")
	for range 5 {
		startViewer(t, c)
	}
	reads := func() int { return server.Calls()[etcdtest.HealthCheck] + server.Calls()[etcdtest.LagCheck] }
	before := reads()
	awaitRenewedFor(t, ttl, hold)
	require.InDelta(t, renewals, reads()-before, renewals-1, "a busy machine can cause further checks")
}

// TestRenewalsAloneConfirmTheMember covers a session that has neither a long hold nor a watch that checks the member.
func TestRenewalsAloneConfirmTheMember(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := etcdtest.Start(t)
	session := connectStore(t, etcd.NewStore(server.Client(t), "/test", 8*time.Second, time.Minute))
	eventually(t, "a check", func() bool {
		require.NoError(t, session.Renew(t.Context()))
		return server.Calls()[etcdtest.HealthCheck] > 0
	})
}
