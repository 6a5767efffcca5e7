package zk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestServerSurvivesClosingFullSession takes as many locks as a client allows by default, and ends the session. The
// servers must keep serving, and must be able to load their logs. The quick run uses a long root.
func TestServerSurvivesClosingFullSession(t *testing.T) {
	soak.Heavy(t)
	s := zkserver.Start(t, soak.Or(1, 3))
	root := soak.Or("/"+strings.Repeat("r", 10_000), DefaultRoot)
	c := dial(t, urlFor(s, root), nil)
	var next, held atomic.Int64
	var workers sync.WaitGroup
	for range maxConcurrentReads {
		workers.Go(func() {
			for held.Load() < 3*DefaultMaxSessionBytes { // enough to crash ZooKeeper
				name := fmt.Sprint("payments/", next.Add(1))
				if _, err := lockNamed(t, c, name); err != nil {
					assert.ErrorIs(t, err, recipes.ErrSessionFull)
					return
				}
				held.Add(int64(entrySize(root, name)))
			}
		})
	}
	workers.Wait()
	assert.InDelta(t, DefaultMaxSessionBytes, held.Load(), float64(entrySize(root, "payments/10000")))
	require.NoError(t, c.Close())

	s.Restart(t)
	locktest.Unlock(t, lock(t, dial(t, urlFor(s, root), nil), "payments/1"))
}

// entrySize returns the size of a lock's entry in the budget, as documented for Options.MaxSessionBytes.
func entrySize(root, name string) int {
	return len(root) + len(driver.SpaceLock) + len(driver.Escape(name)) + 62
}

func lockNamed(t *testing.T, c *recipes.Client, name string) (*recipes.Hold, error) {
	m, err := c.Mutex(name, nil)
	if err != nil {
		return nil, err
	}
	return m.Lock(testCtx(t))
}

// requireRoom checks that a client has room for exactly n more locks with three-letter names.
func requireRoom(t *testing.T, c *recipes.Client, n int) {
	t.Helper()
	var holds []*recipes.Hold
	for i := range n {
		eventually(t, "room for a lock", func() bool { // removals may run in the background
			hold, err := lockNamed(t, c, fmt.Sprintf("%03d", i))
			if err == nil {
				holds = append(holds, hold)
			}
			return err == nil
		})
	}
	_, err := lockNamed(t, c, "max")
	require.ErrorIs(t, err, recipes.ErrSessionFull)
	for _, hold := range holds {
		locktest.Unlock(t, hold)
	}
}

func testNearlyFullSessionIsReported(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	c := dial(t, urlFor(s, root)+fmt.Sprint("?max-session-bytes=", entrySize(root, "own")), nil)
	lock(t, c, "own")
	_, err := lockNamed(t, c, "max")
	require.ErrorIs(t, err, recipes.ErrSessionFull)
	eventually(t, "the usage to be reported", func() bool {
		groups, err := c.Objects(testCtx(t), recipes.Filter{Kinds: []recipes.Kind{recipes.KindGroup}})
		require.NoError(t, err)
		return slices.ContainsFunc(groups, func(o recipes.Object) bool { u, _ := o.Usage(); return u.NearlyFull() })
	})
}

func testFullSessionFailsEveryRecipe(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	c := dial(t, urlFor(s, root)+fmt.Sprint("?max-session-bytes=", entrySize(root, "own")), nil)
	own := lock(t, c, "own")
	lock(t, dial(t, urlFor(s, root), nil), "other")
	ctx := testCtx(t)
	mutex, err1 := c.Mutex("job", nil)
	semaphore, err2 := c.Semaphore("pool", 2, nil)
	group, err3 := c.Group("fleet")
	barrier, err4 := c.DoubleBarrier("phase", 2)
	partition, err5 := c.Partition("orders", 4, nil)
	once, err6 := recipes.NewOnce[int](c, "charges", nil)
	queue, err7 := recipes.NewQueue[int](c, "mail", nil)
	leader, err8 := election.New(c, "leader", nil)
	require.NoError(t, errors.Join(err1, err2, err3, err4, err5, err6, err7, err8))
	_, err := queue.Put(ctx, 1, nil)
	require.NoError(t, err, "an item belongs to no session")
	errOf := func(_ any, err error) error { return err }
	for name, err := range map[string]error{
		"Lock":      errOf(mutex.Lock(ctx)),
		"TryLock":   errOf(mutex.TryLock(ctx)),
		"RLock":     errOf(rwMutexOf(t, c).RLock(ctx)),
		"Semaphore": errOf(semaphore.Lock(ctx)),
		"Group":     errOf(group.Join(ctx, nil)),
		"Barrier":   errOf(barrier.Enter(ctx)),
		"Partition": partition.Run(ctx, func(context.Context, *recipes.Shard) error { return nil }),
		"Once":      errOf(once.Do(ctx, "key", func(context.Context, *recipes.Hold) (int, error) { return 0, nil })),
		"Queue":     errOf(queue.Take(ctx)),
		"Election":  election.Run(ctx, leader, func(context.Context, *election.Lead) error { return nil }, nil),
		"Ask":       c.Ask(ctx, "other", "maintenance"),
	} {
		require.ErrorIs(t, err, recipes.ErrSessionFull, name)
		require.ErrorContains(t, err, "max-session-bytes", name)
		require.NotErrorIs(t, err, recipes.ErrUnavailable, name)
		require.False(t, recipes.Retryable(err), name)
	}
	require.NoError(t, ctx.Err(), "no recipe may retry until its context expires")
	locktest.Unlock(t, own)
	requireRoom(t, c, 1)
}

// testSessionFillsAfterJoining leaves room for a worker's first entry, but not for its claim or all of its shards.
func testSessionFillsAfterJoining(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	c := dial(t, urlFor(s, root), &Options{MaxSessionBytes: 3 * entrySize(root, "job")})
	partition, err := c.Partition("orders", 8, nil)
	require.NoError(t, err)
	ctx := testCtx(t)
	require.ErrorIs(t, partition.Run(ctx, func(context.Context, *recipes.Shard) error { return nil }), recipes.ErrSessionFull)
	requireRoom(t, c, 3)

	queue, err := recipes.NewQueue[int](c, "q", nil)
	require.NoError(t, err)
	_, err = queue.Put(ctx, 1, nil)
	require.NoError(t, err)
	first := lock(t, c, "one")
	second := lock(t, c, "two")
	_, err = queue.Take(ctx)
	require.ErrorIs(t, err, recipes.ErrSessionFull)
	locktest.Unlock(t, first)
	locktest.Unlock(t, second)
	item, err := queue.Take(ctx)
	require.NoError(t, err)
	require.NoError(t, item.Ack(ctx))
	requireRoom(t, c, 3)
}

// testBudgetStaysExact ends entries in every way but a plain Unlock, and checks the room after each.
func testBudgetStaysExact(t *testing.T, s *zkserver.Server) {
	eachConnection(t, func(t *testing.T, open func(string, Options) *recipes.Client) {
		root, link := rootFor(t), linkTo(t, s.Addrs()[0])
		admin, other := connectTo(t, s), dial(t, urlFor(s, root), nil)
		c := open(link.Addr(), Options{Root: root, MaxSessionBytes: 2 * entrySize(root, "job")})
		remove := func(i int) {
			l, err := other.Inspect(testCtx(t), "job")
			require.NoError(t, err)
			require.NoError(t, admin.Delete(queueDir(root, "job")+"/"+l.Entries[i].ID, anyVersion))
		}
		locktest.Unlock(t, lock(t, c, "job"))

		link.LoseReply()
		hold := lock(t, c, "job")
		requireRoom(t, c, 1)
		link.LoseReply()
		locktest.Unlock(t, hold)
		requireRoom(t, c, 2)

		hold = lock(t, c, "job") // a holder is removed
		remove(0)
		require.ErrorIs(t, hold.Publish(testCtx(t), 1), recipes.ErrLost)
		requireRoom(t, c, 2)

		for _, wait := range []func(context.Context) (*recipes.Hold, error){rwMutexOf(t, c).Lock, rwMutexOf(t, c).RLock} {
			hold = lock(t, other, "job") // a waiter is removed, and never sends a delete
			waiter := locktest.Async(testCtx(t), wait)
			awaitQueued(t, other, 2)
			eventually(t, "the waiter to watch", func() bool {
				return strings.Contains(strings.Join(watchedPaths(t, s, c.SessionID()), " "), queueDir(root, "job")+"/")
			})
			requireRoom(t, c, 1)
			remove(1)
			locktest.Unlock(t, hold)
			require.ErrorIs(t, waiter.Wait(t).Err, recipes.ErrLost)
			requireRoom(t, c, 2)
		}

		create(t, admin, queueDir(root, "ban"), nil, gozk.FlagPersistent, gozk.WorldACL(gozk.PermRead)) // so that creating an entry is denied
		_, err := lockNamed(t, c, "ban")
		require.ErrorIs(t, err, recipes.ErrDenied)
		requireRoom(t, c, 2)
	})
}

// testBudgetResetsWithSession expires a full session. The next session must have the whole budget.
func testBudgetResetsWithSession(t *testing.T, s *zkserver.Server) {
	eachConnection(t, func(t *testing.T, open func(string, Options) *recipes.Client) {
		root := rootFor(t)
		h := &harness{Server: s, sessions: map[int64]handshake{}}
		c := open(h.link(t, s.Addrs()[0]).Addr(), Options{Root: root, MaxSessionBytes: entrySize(root, "job")})
		hold := lock(t, c, "job")
		requireRoom(t, c, 0)
		h.Expire(t, hold.SessionID())
		testwait.Await(t, hold.Context().Done(), "the hold to be lost")
		fresh := lock(t, c, "new")
		require.ErrorIs(t, hold.Unlock(testCtx(t)), recipes.ErrLost)
		requireRoom(t, c, 0)
		locktest.Unlock(t, fresh)
		requireRoom(t, c, 1)
	})
}

// testBudgetIsSharedPerConnection opens two clients on one connection, which has one session for both.
func testBudgetIsSharedPerConnection(t *testing.T, s *zkserver.Server) {
	root, conn := rootFor(t), connectTo(t, s)
	opts := withLongTimeouts(&Options{Root: root, TTL: quiet.TTL, MaxSessionBytes: 3 * entrySize(root, "job")})
	a, err := Open(testCtx(t), conn, opts)
	require.NoError(t, err)
	b, err := Open(testCtx(t), conn, opts)
	require.NoError(t, err)
	lock(t, a, "one")
	kept := lock(t, b, "two")
	requireRoom(t, b, 1)
	require.NoError(t, a.Close())
	requireRoom(t, b, 2)
	locktest.Unlock(t, kept)
	require.NoError(t, b.Close())
	userBudgets.Lock()
	defer userBudgets.Unlock()
	require.Nil(t, userBudgets.byConn[conn], "the budget must not keep the connection alive")
}

// testTreeLimitsRequestSize watches so many long paths that one request for all of them would exceed jute.maxbuffer.
func testTreeLimitsRequestSize(t *testing.T, s *zkserver.Server) {
	root := rootFor(t) + strings.Repeat("r", 40_000)
	c := dial(t, urlFor(s, root), nil)
	for i := range 50 {
		locktest.Unlock(t, lock(t, c, fmt.Sprint(i)))
	}
	lock(t, c, "job")
	awaitWatchedEntries(t, c, 1)
}

func TestSessionBytesOption(t *testing.T) {
	t.Parallel()
	for _, value := range []string{"0", "-1", "1MB", "99999999999999999999"} {
		_, err := Dial(context.Background(), "zk://"+unusedAddr(t)+"?max-session-bytes="+value, nil)
		requireInvalid(t, err, "backend URL")
	}
	_, err := Open(context.Background(), new(gozk.Conn), &Options{MaxSessionBytes: -1})
	requireInvalid(t, err, "Options.MaxSessionBytes")
	_, err = Open(context.Background(), new(gozk.Conn), &Options{Root: "/" + strings.Repeat("r", maxRootLen)})
	requireInvalid(t, err, "Options.Root")

	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	for value, want := range map[int]int{DefaultMaxSessionBytes: 0, DefaultMaxSessionBytes + 1: 1} {
		warnings := 0
		_, err = Dial(canceled, fmt.Sprint("zk://", unusedAddr(t), "?max-session-bytes=", value), &Options{Warn: func(string) { warnings++ }})
		require.Error(t, err)
		require.Equal(t, want, warnings, "warnings for %d", value)
	}

	u, err := backendurl.Parse("zk://a?max-session-bytes=5000", scheme, defaultPort, sessionBytesParameter)
	require.NoError(t, err)
	o, err := fromURL(u, &Options{MaxSessionBytes: 7000})
	require.NoError(t, err)
	require.Equal(t, 7000, o.MaxSessionBytes, "options override the URL")
}
