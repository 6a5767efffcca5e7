package recipetest

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// testPartitionWatch checks that Partition.Watch tracks the owners through joins, leaves and a broken connection.
func testPartitionWatch(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	f := newFleet(t)
	p := partition(t, env.client(t, Options{Link: link}), nil)
	var mu sync.Mutex
	owners := []byte(noOwners)
	next := []byte(noOwners)
	yields := 0
	runUntilCleanup(t, "Partition.Watch", func(ctx context.Context) {
		for o, err := range p.Watch(ctx) {
			if !assert.NoError(t, err) {
				return
			}
			mu.Lock()
			if yields < shardCount && o.Shard != yields {
				t.Errorf("the watch must start with every shard in order, but reported shard %d", o.Shard)
			}
			yields++
			owners[o.Shard], next[o.Shard] = initial(o.Member)[0], initial(o.Next)[0]
			mu.Unlock()
		}
	})
	waitForBalance := func(members string) {
		t.Helper()
		eventually(t, "the watch to show the owners of "+members, func() bool {
			mu.Lock()
			defer mu.Unlock()
			return yields >= shardCount && balanced(string(owners), members) && string(next) == noOwners
		})
	}
	waitForBalance("")
	a := f.join(env.client(t, Options{Label: "first"}), "a")
	waitForBalance("a")
	link.Cut()
	b := f.join(env.client(t, Options{}), "b")
	waitForBalance("ab")
	list, err := p.Owners(context.Background())
	require.NoError(t, err)
	shard := list[strings.Index(f.owners(), "a")]
	require.Equal(t, "first", shard.Owner.Label)
	require.Equal(t, a.client.SessionID(), shard.Session)
	require.WithinDuration(t, time.Now(), shard.Since, waitTimeout)
	a.stop(t)
	waitForBalance("b")
	b.stop(t)
	waitForBalance("")
}

// testPartitionCut checks that a member with a faulty connection still notices new members, and never has two entries
// for one shard.
func testPartitionCut(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	f := newFleet(t)
	observer := partition(t, env.client(t, Options{}), nil)
	f.join(env.client(t, Options{Link: link}), "a")
	all := f.waitForBalance("a")
	for range 3 {
		link.Cut()
		b := f.join(env.client(t, Options{}), "b")
		f.waitForBalance("ab")
		link.LoseReply()
		b.stop(t)
		f.waitForBalance("a")
		owners, next := readOwners(t, observer)
		require.Equal(t, all, owners)
		require.Equal(t, noOwners, next)
	}
}

// testPartitionClose checks that Run returns ErrClosed, whether the client is closed during the call or before it.
func testPartitionClose(t *testing.T, env *testEnv) {
	f := newFleet(t)
	c := env.open(t)
	a := f.join(c, "a")
	f.waitForBalance("a")
	f.join(env.client(t, Options{}), "b")
	f.waitForBalance("ab")
	f.allowOverlap("a")
	require.NoError(t, c.Close())
	await(t, a.done, "the member to exit")
	require.ErrorIs(t, a.err, recipes.ErrClosed)
	f.waitForBalance("b")
	err := partition(t, c, nil).Run(context.Background(), func(context.Context, *recipes.Shard) error { return nil })
	require.ErrorIs(t, err, recipes.ErrClosed)
}

// testPartitionEnded cancels members before they own any shard.
func testPartitionEnded(t *testing.T, env *testEnv) {
	p := partition(t, env.client(t, Options{}), nil)
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(errStopping)
	err := p.Run(ctx, func(context.Context, *recipes.Shard) error { return nil })
	require.ErrorIs(t, err, errStopping)
	owners, _ := readOwners(t, p)
	require.Equal(t, noOwners, owners)

	// Members that leave immediately after joining must leave no entries behind.
	for range 3 {
		newFleet(t).join(env.client(t, Options{}), "a").stop(t)
	}
	f := newFleet(t)
	f.join(env.client(t, Options{}), "b")
	all := f.waitForBalance("b")
	owners, next := readOwners(t, p)
	require.Equal(t, all, owners)
	require.Equal(t, noOwners, next)
}

func testPartitionInvalid(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	for _, name := range []string{"", "a\nb", strings.Repeat("x", 508)} {
		_, err := c.Partition(name, 1, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%q", name)
	}
	for _, shards := range []int{-1, 0, 4097} {
		_, err := c.Partition(partitionName, shards, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%d shards", shards)
	}
	for field, opts := range map[string]recipes.PartitionOptions{
		"PartitionOptions.Member": {Member: "a\x00b"},
		"PartitionOptions.Weight": {Weight: 101},
		"PartitionOptions.Settle": {Settle: -1},
	} {
		_, err := c.Partition(partitionName, 1, &opts)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, field)
	}
	_, err := c.Partition(partitionName, 1, &recipes.PartitionOptions{Weight: -1})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	p, err := c.Partition(strings.Repeat("x", 507), 4096, &recipes.PartitionOptions{Member: strings.Repeat("m", 256), Weight: 100})
	require.NoError(t, err)
	require.Equal(t, 4096, p.Shards())
	require.Len(t, p.Name(), 507)
	require.Equal(t, 3536, p.ShardOf("order-17"))
	require.ErrorIs(t, p.Run(context.Background(), nil), recipes.ErrInvalid)
}

// testCostOfPartition checks the cost of moving shards, and that idle members send only renewals.
func testCostOfPartition(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	f := newFleet(t)
	a, b := env.client(t, Options{}), env.client(t, Options{})
	unlock(t, lock(t, mutex(t, a, "first"))) // opens the sessions
	unlock(t, lock(t, mutex(t, b, "first")))
	cost := func(what string, commits int, act func()) Cost {
		t.Helper()
		env.waitForIdle(t)
		before := env.server.Cost(t)
		act()
		env.waitForCommits(t, before, commits)
		env.waitForIdle(t)
		cost := env.withoutRereads(env.server.Cost(t).Sub(before), shardCount)
		cost.Renewals, cost.Polls = 0, 0
		t.Logf("%s: %+v", what, cost)
		require.Equal(t, commits, cost.Commits, "commits when %s", what)
		return cost
	}
	f.join(a, "a")
	f.waitForBalance("a")
	env.waitForVerification(t)
	moves := shardCount / 2
	var second *fleetMember
	// Each move costs two commits. The other three are the join or leave, and the members publishing their shards.
	joined := cost("a member joins", 3+2*moves, func() {
		second = f.join(b, "b")
		f.waitForBalance("ab")
	})
	require.LessOrEqual(t, joined.Watches, 1+moves, "one watch, plus one per awaited shard")
	env.waitForVerification(t)
	idle := cost("idle", 0, func() {
		before := env.server.Cost(t).Renewals
		eventually(t, "four renewals", func() bool { return env.server.Cost(t).Renewals >= before+4 })
	})
	require.Equal(t, Cost{}, idle, "members send keep-alives only")
	cost("a member leaves", 3+2*moves, func() {
		second.stop(t)
		f.waitForBalance("a")
	})
}

// testPartitionMany checks that each shard moves exactly once, even with far more shards than the limits on
// concurrent requests and handoffs.
func testPartitionMany(t *testing.T, env *testEnv) {
	const shards, moved = 256, 128
	var mu sync.Mutex
	owners, starts := [shards]string{}, 0
	own := func(i int, from, to string) {
		mu.Lock()
		defer mu.Unlock()
		if owners[i] != from {
			t.Errorf("shard %d is owned by %q, not by %q", i, owners[i], from)
		}
		owners[i] = to
		if to != "" {
			starts++
		}
	}
	join := func(c *recipes.Client, name string) (stop func()) {
		p, err := c.Partition(partitionName, shards, &recipes.PartitionOptions{Member: name})
		require.NoError(t, err)
		return runPartition(t, p, func(ctx context.Context, shard *recipes.Shard) error {
			own(shard.Index(), "", name)
			<-ctx.Done()
			own(shard.Index(), name, "")
			return nil
		})
	}
	waitForShards := func(name string, n int) {
		t.Helper()
		eventually(t, name+" to own its shards", func() bool {
			mu.Lock()
			defer mu.Unlock()
			count := map[string]int{}
			for _, owner := range owners {
				count[owner]++
			}
			return count[name] == n && count[""] == 0
		})
	}
	a, b := env.client(t, Options{}), env.client(t, Options{})
	unlock(t, lock(t, mutex(t, a, "first"))) // opens the sessions
	unlock(t, lock(t, mutex(t, b, "first")))
	stopA := join(a, "a")
	waitForShards("a", shards)
	before := env.server.Cost(t)
	stopB := join(b, "b")
	waitForShards("b", moved)
	cost := env.server.Cost(t).Sub(before)
	t.Logf("%d of %d shards move: %+v", moved, shards, cost) // retries can add commits
	stopB()
	waitForShards("a", shards)
	stopA()
	require.Equal(t, shards+2*moved, starts)
}
