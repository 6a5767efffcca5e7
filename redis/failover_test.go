package redis_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/tlsfront"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/redis"
)

// A movingAddress leads to one server until a failover, and to another after it.
type movingAddress struct {
	*faultlink.Link
	old, next *redisserver.Server
}

func newMovingAddress(t *testing.T) *movingAddress {
	t.Helper()
	a := &movingAddress{old: redisserver.Start(t), next: redisserver.Start(t)}
	a.Link = linkTo(t, a.old.Addr())
	return a
}

// failOver demotes the old master and moves the address. Existing connections stay open.
func (a *movingAddress) failOver(t *testing.T) {
	t.Helper()
	a.demote(t)
	a.Retarget(a.next.Addr())
}

// demote makes the old master a replica that never synchronizes, so it keeps its stale data and relays no messages.
func (a *movingAddress) demote(t *testing.T) {
	t.Helper()
	unreachable := linkTo(t, a.next.Addr())
	unreachable.Stall(faultlink.Both)
	host, port, err := net.SplitHostPort(unreachable.Addr())
	require.NoError(t, err)
	require.NoError(t, a.old.Client(t).Do(testContext(t), "replicaof", host, port).Err())
}

// fillPool makes the client open several connections.
func (a *movingAddress) fillPool(t *testing.T, c *recipes.LeaseClient) {
	t.Helper()
	const connections = 5
	a.Stall(faultlink.Replies)
	var wg sync.WaitGroup
	for i := range 2 * connections {
		wg.Go(func() {
			_, err := c.Inspect(testContext(t), fmt.Sprint("filler ", i))
			assert.NoError(t, err)
		})
	}
	admin := a.old.Client(t)
	eventually(t, "the client to open connections", func() bool {
		return strings.Count(admin.ClientList(testContext(t)).Val(), "\n") > connections
	})
	a.Resume()
	wg.Wait()
}

// TestFirstRequestAfterFailoverReachesNewMaster also checks that the old master's stale data decides nothing.
func TestFirstRequestAfterFailoverReachesNewMaster(t *testing.T) {
	t.Parallel()
	o := &redis.Options{Lease: recipes.LeaseOptions{TTL: time.Hour}}
	clients := map[string]func(t *testing.T, addr string) *recipes.LeaseClient{
		"Dial": func(t *testing.T, addr string) *recipes.LeaseClient { return dial(t, "redis://"+addr, o) },
		"Open": func(t *testing.T, addr string) *recipes.LeaseClient {
			own := goredis.NewClient(&goredis.Options{Addr: addr})
			c, err := redis.OpenLeases(own, o)
			require.NoError(t, err)
			t.Cleanup(func() { _, _ = c.Close(), own.Close() })
			return c
		},
	}
	// Each prepares the servers, and returns the first request after the failover.
	requests := map[string]func(t *testing.T, a *movingAddress, c *recipes.LeaseClient) func() error{
		"free lock": func(t *testing.T, _ *movingAddress, c *recipes.LeaseClient) func() error {
			return func() error { return tryFenced(t, c, "job") }
		},
		"lock held only on the old master": func(t *testing.T, a *movingAddress, c *recipes.LeaseClient) func() error {
			require.NoError(t, a.old.Client(t).Set(testContext(t), "job", "stale", time.Hour).Err())
			return func() error { return tryFenced(t, c, "job") }
		},
		"renewal": func(t *testing.T, a *movingAddress, c *recipes.LeaseClient) func() error {
			h := a.holdOnNewMaster(t, c)
			return func() error { return h.Publish(testContext(t), "renewed") }
		},
		"release": func(t *testing.T, a *movingAddress, c *recipes.LeaseClient) func() error {
			h := a.holdOnNewMaster(t, c)
			return func() error { return h.Unlock(testContext(t)) }
		},
	}
	for client, open := range clients {
		for request, prepare := range requests {
			for _, stale := range []string{"yes", "no"} { // with "no", the old master answers MASTERDOWN
				t.Run(client+"/"+request+"/stale data "+stale, func(t *testing.T) {
					t.Parallel()
					a := newMovingAddress(t)
					require.NoError(t, a.old.Client(t).ConfigSet(testContext(t), "replica-serve-stale-data", stale).Err())
					c := open(t, a.Addr())
					a.fillPool(t, c)
					first := prepare(t, a, c)
					a.failOver(t)
					require.NoError(t, first())
				})
			}
		}
	}
}

// listMethods are the two ways to read locks. Each returns the number of holders of the lock "job".
var listMethods = map[string]func(t *testing.T, c *recipes.LeaseClient) int{
	"Inspect": func(t *testing.T, c *recipes.LeaseClient) int {
		lock, err := c.Inspect(testContext(t), "job")
		require.NoError(t, err)
		return len(lock.Holders())
	},
	"Objects": func(t *testing.T, c *recipes.LeaseClient) int {
		locks, err := c.Objects(testContext(t), recipes.Filter{})
		require.NoError(t, err)
		return len(locks)
	},
}

// TestListingLeavesDemotedMaster checks the first listing after a failover, by a user who may neither write nor run
// INFO.
func TestListingLeavesDemotedMaster(t *testing.T) {
	t.Parallel()
	for name, list := range listMethods {
		for _, stale := range []string{"yes", "no"} {
			t.Run(name+"/stale data "+stale, func(t *testing.T) {
				t.Parallel()
				a := newMovingAddress(t)
				require.NoError(t, a.old.Client(t).ConfigSet(testContext(t), "replica-serve-stale-data", stale).Err())
				for _, server := range []*redisserver.Server{a.old, a.next} {
					createUser(t, server, "viewer", "~* +@read +@scripting +ping")
				}
				own := goredis.NewClient(&goredis.Options{Addr: a.Addr(), Username: "viewer", Password: "secret", PoolFIFO: true})
				opened, err := redis.OpenLeases(own, nil)
				require.NoError(t, err)
				t.Cleanup(func() { _, _ = opened.Close(), own.Close() })
				dialed := dial(t, "redis://viewer:secret@"+a.Addr(), &redis.Options{Warn: func(problem string) { t.Error(problem) }})
				a.fillPool(t, dialed)
				require.Zero(t, list(t, opened))
				fencedLock(t, dial(t, "redis://"+a.next.Addr()+"?ttl=1h", nil), "job")
				a.failOver(t)
				require.Equal(t, 1, list(t, dialed))
				require.Equal(t, 1, list(t, opened))
			})
		}
	}
}

// TestListingOnReplicaWarnsAndFollowsAddress uses an address that stays on the demoted server, and moves later.
func TestListingOnReplicaWarnsAndFollowsAddress(t *testing.T) {
	t.Parallel()
	for name, list := range listMethods {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, warnings := newMovingAddress(t), make(chan string, 100)
			c := dial(t, "redis://"+a.Addr()+"?prefix=locks:", &redis.Options{Warn: func(problem string) { warnings <- problem }})
			require.NoError(t, a.old.Client(t).Set(testContext(t), "locks:job", "another", time.Hour).Err())
			require.Equal(t, 1, list(t, c))
			a.demote(t)
			deliberate := dial(t, "redis://"+a.old.Addr()+"?prefix=locks:", &redis.Options{Warn: func(problem string) { t.Error(problem) }})
			for range 3 {
				require.Equal(t, 1, list(t, c))
				require.Equal(t, 1, list(t, deliberate))
			}
			require.Len(t, warnings, 1)
			require.Contains(t, <-warnings, "replica")
			a.Retarget(a.next.Addr())
			eventually(t, "the client to follow the address", func() bool { return list(t, c) == 0 })
		})
	}
}

// holdOnNewMaster returns a hold that exists only on the new master.
func (a *movingAddress) holdOnNewMaster(t *testing.T, c *recipes.LeaseClient) *recipes.Hold {
	t.Helper()
	h := fencedLock(t, c, "job")
	require.NoError(t, a.next.Client(t).Set(testContext(t), "job", h.SessionID(), time.Hour).Err())
	require.NoError(t, a.old.Client(t).Del(testContext(t), "job").Err())
	return h
}

func tryFenced(t *testing.T, c *recipes.LeaseClient, name string) error {
	t.Helper()
	h, err := mutex(t, c, name).TryLock(testContext(t))
	if err != nil {
		return err
	}
	return h.Unlock(testContext(t))
}

// TestReplicaIsUnavailable checks the error for an address that leads to a replica.
func TestReplicaIsUnavailable(t *testing.T) {
	t.Parallel()
	a := newMovingAddress(t)
	c := dial(t, "redis://"+a.old.Addr(), nil)
	a.failOver(t)
	err := tryFenced(t, c, "job")
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorContains(t, err, "READONLY")
}

func TestRedlockFollowsFailoverOfMajority(t *testing.T) {
	t.Parallel()
	a, b := newMovingAddress(t), newMovingAddress(t)
	c, err := redis.DialRedlock(testContext(t), "redlock://"+a.Addr()+","+b.Addr()+","+redisserver.Start(t).Addr()+"?ttl=1m", nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	for _, name := range []string{"before", "after"} {
		require.NoError(t, tryUnfenced(t, c, name))
		for _, node := range []*movingAddress{a, b} {
			if name == "before" {
				require.NoError(t, node.old.Client(t).Set(testContext(t), "after", "stale", time.Hour).Err())
				node.failOver(t)
			}
		}
	}
}

// TestSubscriptionLeavesDemotedMaster checks that waiters are notified by the new master, even though an
// earlier waiter kept the subscription to the old one in use.
func TestSubscriptionLeavesDemotedMaster(t *testing.T) {
	t.Parallel()
	a := newMovingAddress(t)
	backend, err := redis.Backend("redis://" + a.Addr())
	require.NoError(t, err)
	c, err := recipes.NewLeaseClient(backend.Leaser, &recipes.LeaseOptions{Poll: time.Hour, TTL: time.Hour})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	// Subscribe directly. A real waiter's retry could occupy the only connection during the failover. The next request would
	// then dial the new master, and the client would not see a refusal.
	_, err = backend.Leaser.(driver.ReleaseWatcher).Releases(testContext(t), "early")
	require.NoError(t, err)
	require.NoError(t, tryFenced(t, c, "other"))
	a.failOver(t)
	require.NoError(t, tryFenced(t, c, "other"))

	h := fencedLock(t, dial(t, "redis://"+a.next.Addr()+"?ttl=1h", nil), "late")
	m, late := mutex(t, c, "late"), make(chan error, 1)
	go func() { late <- m.Do(testContext(t), func(context.Context, *recipes.Hold) error { return nil }) }()
	admin, channel := a.next.Client(t), "lockctl:released:late"
	eventually(t, "the subscription", func() bool { return admin.PubSubNumSub(testContext(t), channel).Val()[channel] == 1 })
	require.NoError(t, h.Unlock(testContext(t)))
	require.NoError(t, <-late)
}

// TestClosedIdleConnectionIsReplaced checks that no request fails because the server closed an idle connection, as its
// timeout setting does.
func TestClosedIdleConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	front, admin := tlsfront.Start(t, server.Addr()), server.Client(t)
	for _, url := range []string{
		"redis://" + server.Addr(),
		"rediss://" + front.Addr() + "?cacert=" + front.CA + "&cert=" + front.Cert + "&key=" + front.Key,
	} {
		c := dial(t, url, nil)
		require.NoError(t, tryFenced(t, c, "job"))
		require.NoError(t, admin.ClientKillByFilter(testContext(t), "type", "normal", "skipme", "yes").Err())
		time.Sleep(250 * time.Millisecond) // there is no way to observe when the close reaches the client's socket
		require.NoError(t, tryFenced(t, c, "job"), url)
	}
}

func TestFlushAllLosesHoldAndKeepsTokensIncreasing(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := redisserver.Start(t)
	c := dial(t, "redis://"+server.Addr()+"?ttl=4s", nil)
	h := fencedLock(t, c, "job")
	require.NoError(t, server.Client(t).FlushAll(testContext(t)).Err())
	require.Greater(t, fencedLock(t, c, "job").Token(), h.Token())
	eventually(t, "the hold to end", func() bool { return h.Context().Err() != nil })
	var lost *recipes.LostError
	require.ErrorAs(t, context.Cause(h.Context()), &lost)
	require.Equal(t, recipes.LostUnknown, lost.Reason)
}
