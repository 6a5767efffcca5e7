package redis_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/redis"
)

// TestRedlockConformance runs the suite on five servers. The contention test is the hard one: a release wakes all
// waiters, which can then split the vote repeatedly.
func TestRedlockConformance(t *testing.T) {
	t.Parallel()
	leasetest.Run(t, func(t testing.TB) leasetest.Server { return startRedlockServers(t) })
}

// redlockServers implements leasetest.Server for independent servers.
type redlockServers struct{ servers []*redisserver.Server }

// startRedlockServers starts five servers.
func startRedlockServers(t testing.TB) *redlockServers {
	s := &redlockServers{}
	for range 5 {
		s.servers = append(s.servers, redisserver.Start(t))
	}
	return s
}

func (s *redlockServers) url(via *link) string {
	var addrs []string
	for i, server := range s.servers {
		if via != nil {
			addrs = append(addrs, via.links[i].Addr())
		} else {
			addrs = append(addrs, server.Addr())
		}
	}
	return "redlock://" + strings.Join(addrs, ",")
}

func (s *redlockServers) Open(t testing.TB, o leasetest.Options) leasetest.Client {
	t.Helper()
	via, _ := o.Link.(*link)
	c, err := openRedlock(t.Context(), s.url(via), o)
	require.NoError(t, err)
	return c
}

func openRedlock(ctx context.Context, url string, o leasetest.Options) (leasetest.Client, error) {
	c, err := redis.DialRedlock(ctx, url, &redis.RedlockOptions{
		Options: *options(o), NodeTimeout: o.TTL / 4, // tolerate a slow machine
	})
	if err != nil {
		return nil, err
	}
	return leasetest.Unfenced(c), nil
}

func (s *redlockServers) URL() string { return s.url(nil) }

func (s *redlockServers) Link(t testing.TB) leasetest.Link { return newLink(t, s.servers...) }

func (s *redlockServers) Restart(t testing.TB) bool {
	for _, server := range s.servers {
		server.Restart(t)
	}
	return true
}

// A redlockFixture is five servers that lose their data on restart, with a link to each.
type redlockFixture struct {
	redlockServers
	link *link
}

func newRedlockFixture(t testing.TB) *redlockFixture {
	t.Helper()
	n := &redlockFixture{}
	for range 5 {
		n.servers = append(n.servers, redisserver.StartEphemeral(t))
	}
	n.link = newLink(t, n.servers...)
	return n
}

func (n *redlockFixture) dial(t testing.TB, via *link, ttl time.Duration) *recipes.UnfencedClient {
	t.Helper()
	c, err := redis.DialRedlock(t.Context(), n.url(via)+"?accept=restart", &redis.RedlockOptions{
		Options:     redis.Options{Lease: quiet.Lease(t, "", recipes.LeaseOptions{TTL: ttl, Poll: 50 * time.Millisecond})},
		NodeTimeout: ttl / 4, // tolerate a slow machine
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		if via != nil {
			via.Resume()
		}
		require.NoError(t, c.Close())
	})
	return c
}

// holders returns the value of the lock's key on each node, or "" where it is missing.
func (n *redlockFixture) holders(t testing.TB, name string) []string {
	t.Helper()
	var all []string
	for _, s := range n.servers {
		value, err := s.Client(t).Get(testContext(t), name).Result()
		if err != nil {
			require.ErrorIs(t, err, goredis.Nil)
		}
		all = append(all, value)
	}
	return all
}

// occupyMajority sets the lock's key to "another" on the first three nodes, as another program would.
func (n *redlockFixture) occupyMajority(t testing.TB, name string) {
	t.Helper()
	for _, s := range n.servers[:3] {
		set, err := s.Client(t).SetNX(testContext(t), name, "another", quiet.TTL).Result()
		require.NoError(t, err)
		require.True(t, set, "the key already exists on %s", s.Addr())
	}
}

// watchRelease returns a function that waits until the server has deleted a lock's key. A missing key does not prove
// that, because Redlock calls return once a majority has replied, and the other votes may still be in flight.
func watchRelease(t testing.TB, s *redisserver.Server) (await func()) {
	t.Helper()
	sub := s.Client(t).PSubscribe(testContext(t), "*")
	t.Cleanup(func() { require.NoError(t, sub.Close()) })
	_, err := sub.ReceiveTimeout(testContext(t), waitTimeout) // confirms the subscription
	require.NoError(t, err)
	return func() {
		t.Helper()
		message, err := sub.ReceiveTimeout(testContext(t), waitTimeout)
		require.NoError(t, err, "waiting for a release on %s", s.Addr())
		require.IsType(t, &goredis.Message{}, message)
	}
}

func unfencedLock(t testing.TB, c *recipes.UnfencedClient, name string) *recipes.UnfencedHold {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return locktest.Lock(t, m.Lock)
}

func tryUnfenced(t testing.TB, c *recipes.UnfencedClient, name string) error {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	h, err := m.TryLock(testContext(t))
	if err == nil {
		require.NoError(t, h.Unlock(testContext(t)))
	}
	return err
}

// awaitRenewal waits for the next renewal of h, and fails the test if h is lost instead.
func awaitRenewal(t testing.TB, h *recipes.UnfencedHold) {
	t.Helper()
	before := h.Deadline()
	eventually(t, "a renewal", func() bool { return h.Deadline().After(before) || h.Context().Err() != nil })
	require.NoError(t, context.Cause(h.Context()))
}

// shortTTL is for real-time tests that wait for a renewal or an expiry.
const shortTTL = 4 * time.Second

// TestRedlockToleratesMinorityDown checks that locks work with one or two of five nodes down.
func TestRedlockToleratesMinorityDown(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	n := newRedlockFixture(t)
	for _, down := range []int{1, 2} {
		via := newLink(t, n.servers...)
		c, other := n.dial(t, via, shortTTL), n.dial(t, via, quiet.TTL)
		for _, l := range via.links[:down] {
			l.Close() // connections are refused
		}
		h := unfencedLock(t, c, "down")
		require.ErrorIs(t, tryUnfenced(t, other, "down"), recipes.ErrHeld)
		awaitRenewal(t, h)
		require.NoError(t, h.Unlock(testContext(t)))
		require.NoError(t, tryUnfenced(t, other, "down"))
	}
}

// TestRedlockFailsWithMajorityDown checks that an attempt fails with three of five nodes down, and releases the other two.
func TestRedlockFailsWithMajorityDown(t *testing.T) {
	t.Parallel()
	n := newRedlockFixture(t)
	awaitFourth, awaitFifth := watchRelease(t, n.servers[3]), watchRelease(t, n.servers[4])
	c := n.dial(t, n.link, quiet.TTL)
	for _, l := range n.link.links[:3] {
		l.Close()
	}
	require.ErrorIs(t, tryUnfenced(t, c, "down"), recipes.ErrUnavailable)
	awaitFourth()
	awaitFifth()
	eventually(t, "the minority's keys to be removed", func() bool { return strings.Join(n.holders(t, "down"), "") == "" })
}

// TestRedlockHolderNeedsMajority partitions a holder from a minority of the nodes, which has no effect, and then from a
// majority. It must lose the lock before another client acquires it.
func TestRedlockHolderNeedsMajority(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	n := newRedlockFixture(t)
	c, other := n.dial(t, n.link, shortTTL), n.dial(t, nil, quiet.TTL)
	h := unfencedLock(t, c, "cut")
	for _, l := range n.link.links[:2] {
		l.Stall(faultlink.Both)
	}
	awaitRenewal(t, h)
	require.ErrorIs(t, tryUnfenced(t, other, "cut"), recipes.ErrHeld)

	n.link.links[2].Stall(faultlink.Both) // the majority
	next := unfencedLock(t, other, "cut")
	require.ErrorIs(t, context.Cause(h.Context()), recipes.ErrLost, "the former holder has already lost the lock")
	require.NoError(t, next.Unlock(testContext(t)))
}

// TestRedlockNodeDataLoss restarts one node without its data. The others must keep the lock exclusive, and renewals
// must not recreate the key. Once a majority has lost the key, the next renewal ends the hold.
func TestRedlockNodeDataLoss(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	n := newRedlockFixture(t)
	c, other := n.dial(t, nil, shortTTL), n.dial(t, nil, quiet.TTL)
	h := unfencedLock(t, c, "empty")
	eventually(t, "all nodes to have the key", func() bool {
		return slices.Equal(n.holders(t, "empty"), slices.Repeat([]string{h.SessionID()}, len(n.servers)))
	})
	n.servers[0].Restart(t)
	require.ErrorIs(t, tryUnfenced(t, other, "empty"), recipes.ErrHeld)
	awaitRenewal(t, h)
	eventually(t, "the other client's attempt to be rolled back", func() bool { return n.holders(t, "empty")[0] == "" })

	n.servers[1].Restart(t)
	n.servers[2].Restart(t)
	testwait.Await(t, h.Context().Done(), "the holder to lose the lock")
	require.ErrorIs(t, context.Cause(h.Context()), recipes.ErrLost)
	require.NoError(t, unfencedLock(t, other, "empty").Unlock(testContext(t)))
}

// TestRedlockRollsBackMinority lets another program hold the key on three nodes. A failed attempt must release the
// other two, and leave those three alone.
func TestRedlockRollsBackMinority(t *testing.T) {
	t.Parallel()
	n := newRedlockFixture(t)
	n.occupyMajority(t, "partial")
	awaitFourth, awaitFifth := watchRelease(t, n.servers[3]), watchRelease(t, n.servers[4])
	c := n.dial(t, nil, quiet.TTL)
	require.ErrorIs(t, tryUnfenced(t, c, "partial"), recipes.ErrHeld)
	awaitFourth()
	awaitFifth()
	require.Equal(t, []string{"another", "another", "another", "", ""}, n.holders(t, "partial"))
	require.Equal(t, "another", soleHolder(t, c, "partial").ID)
	for _, s := range n.servers[:3] {
		require.NoError(t, s.Client(t).Del(testContext(t), "partial").Err())
	}
	require.NoError(t, tryUnfenced(t, c, "partial"))
}

// TestRedlockRollsBackLateVote lets a node grant the lock after the attempt has failed.
func TestRedlockRollsBackLateVote(t *testing.T) {
	t.Parallel()
	n := newRedlockFixture(t)
	n.occupyMajority(t, "late")
	awaitPrompt, awaitLate := watchRelease(t, n.servers[3]), watchRelease(t, n.servers[4])
	c := n.dial(t, n.link, quiet.TTL)
	n.link.links[4].Stall(faultlink.Requests)
	require.ErrorIs(t, tryUnfenced(t, c, "late"), recipes.ErrHeld)
	awaitPrompt()
	n.link.Resume()
	awaitLate()
	require.Equal(t, []string{"another", "another", "another", "", ""}, n.holders(t, "late"))
}

// TestRedlockEarlyReleaseLeavesNoKeys releases locks as soon as they are granted, before all nodes have voted.
func TestRedlockEarlyReleaseLeavesNoKeys(t *testing.T) {
	t.Parallel()
	n := newRedlockFixture(t)
	c := n.dial(t, nil, quiet.TTL)
	for i := range 300 {
		require.NoError(t, tryUnfenced(t, c, fmt.Sprint("name ", i)))
	}
	for _, s := range n.servers {
		admin := s.Client(t)
		eventually(t, "the node to be empty", func() bool {
			keys, err := admin.DBSize(testContext(t)).Result()
			require.NoError(t, err)
			return keys == 0
		})
	}
}

// TestRedlockRenewalDoesNotRecreateKeys simulates a lease that has expired on a majority of the nodes.
func TestRedlockRenewalDoesNotRecreateKeys(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	n := newRedlockFixture(t)
	awaitFourth, awaitFifth := watchRelease(t, n.servers[3]), watchRelease(t, n.servers[4])
	c := n.dial(t, n.link, 2*shortTTL)
	h := unfencedLock(t, c, "lapsed")
	eventually(t, "all nodes to have the key", func() bool { return !slices.Contains(n.holders(t, "lapsed"), "") })
	for _, s := range n.servers[:3] {
		require.NoError(t, s.Client(t).Del(testContext(t), "lapsed").Err())
	}
	testwait.Await(t, h.Context().Done(), "the holder to lose the lock")
	require.ErrorIs(t, h.Unlock(testContext(t)), recipes.ErrLost)
	awaitFourth() // the keys would also expire soon, but that publishes nothing
	awaitFifth()
	require.Equal(t, make([]string, 5), n.holders(t, "lapsed"))
}

func TestRedlockInvalidInputIsRejected(t *testing.T) {
	t.Parallel()
	valid := []*goredis.Client{}
	for range 3 {
		c := goredis.NewClient(&goredis.Options{Addr: unusedAddr(t)})
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		valid = append(valid, c)
	}
	for what, clients := range map[string][]*goredis.Client{
		"none": nil, "two": valid[:2], "nil client": {valid[0], valid[1], nil}, "one twice": {valid[0], valid[1], valid[0]},
	} {
		_, err := redis.OpenRedlock(clients, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, what)
	}
	for _, o := range []redis.RedlockOptions{
		{Drift: -1}, {Drift: 0.13}, {NodeTimeout: -1}, {NodeTimeout: 4 * time.Second},
		// The extra 2 ms exceed the limit.
		{Drift: 0.12, Options: redis.Options{Lease: recipes.LeaseOptions{TTL: 200 * time.Millisecond}}},
		{Options: redis.Options{Lease: recipes.LeaseOptions{TTL: 1}}},
	} {
		_, err := redis.OpenRedlock(valid, &o)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%+v", o)
	}
	_, err := redis.DialRedlock(t.Context(), "redlock://"+unusedAddr(t)+","+unusedAddr(t)+","+unusedAddr(t), nil)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
}

func TestDialRedlockRejectsInvalidURL(t *testing.T) {
	t.Parallel()
	for _, url := range []string{"redis://a,b,c", "redlock://a,b", "redlock://a,b,a", "redlock://a,b,c?master=m", "redlock://a,b,c/x", "redlock://a,b,c?poll=0s"} {
		_, err := redis.DialRedlock(t.Context(), url, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, url)
	}
}
