package recipetest

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// testPartitionMoves checks that the minimum number of shards move when members join, leave and crash.
func testPartitionMoves(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	f := newFleet(t)
	c := env.client(t, Options{})
	observer := partition(t, c, nil)
	a := f.join(env.client(t, Options{}), "a")
	f.waitForBalance("a")
	starts := shardCount
	require.Equal(t, starts, f.startCount())
	step := func(members string, moves int) string {
		t.Helper()
		f.waitForBalance(members)
		f.waitForPublishedShards(c)
		owners := f.owners()
		starts += moves
		require.Equal(t, starts, f.startCount(), "no shard moves unnecessarily")
		listed, next := readOwners(t, observer)
		require.Equal(t, owners, listed)
		require.Equal(t, noOwners, next)
		return owners
	}
	step("a", 0)
	b := f.join(env.client(t, Options{}), "b")
	step("ab", shardCount/2)
	last := f.join(env.client(t, Options{}), "c")
	three := step("abc", shardCount/3)
	b.stop(t)
	step("ac", strings.Count(three, "b"))
	b = f.join(env.client(t, Options{}), "b")
	require.Equal(t, three, step("abc", strings.Count(three, "b")), "a member that rejoins gets its previous shards")

	f.allowOverlap("a")
	f.mu.Lock()
	a.onError = func(error) { a.cancel(errStopping) } // keeps the member from rejoining
	f.mu.Unlock()
	env.server.Expire(t, a.client.SessionID())
	await(t, a.done, "the crashed member to exit")
	two := step("bc", strings.Count(three, "a"))
	last.stop(t)
	step("b", strings.Count(two, "c"))
	b.stop(t)
	owners, next := readOwners(t, observer)
	require.Equal(t, noOwners, owners)
	require.Equal(t, noOwners, next)
}

// testPartitionChurn checks that no shard has two owners while members join, leave and lose their sessions at random,
// and that every shard ends up with an owner.
func testPartitionChurn(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	f := newFleet(t)
	stay := f.join(env.client(t, Options{}), "a")
	var churning sync.WaitGroup
	for _, name := range []string{"b", "c"} {
		c := env.client(t, Options{})
		churning.Go(func() {
			for range 6 {
				m := f.join(c, name)
				time.Sleep(rand.N(3 * shortSettle)) // stops the member at a random stage
				m.cancel(errStopping)
				<-m.done
			}
		})
	}
	f.allowOverlap("a")
	last := ""
	for range 3 {
		time.Sleep(rand.N(6 * shortSettle)) // expires the session at a random stage
		eventually(t, "a new session", func() bool { return stay.client.SessionID() != "" && stay.client.SessionID() != last })
		last = stay.client.SessionID()
		env.server.Expire(t, last)
	}
	churning.Wait()
	f.waitForBalance("a")
	b := f.join(env.client(t, Options{}), "b")
	f.waitForBalance("ab")
	b.stop(t)
	f.waitForBalance("a")
}

// testPartitionDrain checks that a member keeps each shard until its canceled work has returned.
func testPartitionDrain(t *testing.T, env *testEnv) {
	f := newFleet(t)
	observer := partition(t, env.client(t, Options{}), nil)
	a := f.join(env.client(t, Options{}), "a")
	all := f.waitForBalance("a")
	f.blockStops()
	f.join(env.client(t, Options{}), "b")
	f.waitForCancels("a", shardCount/2)
	waitForPending := func(shards int) (next string) {
		t.Helper()
		eventually(t, "b to wait for its shards", func() bool {
			_, next = readOwners(t, observer)
			return strings.Count(next, "b") == shards
		})
		return next
	}
	one := strings.IndexByte(waitForPending(shardCount/2), 'b')
	owners, _ := readOwners(t, observer)
	require.Equal(t, all, owners)
	require.Equal(t, all, f.owners())
	handOff := func(shard int) {
		t.Helper()
		all = all[:shard] + "b" + all[shard+1:]
		f.unblockStops(shard)
		f.waitForOwners(all)
	}
	handOff(one)
	require.Equal(t, shardCount+1, f.startCount())

	// A member that is shutting down keeps the shards with running work, while b waits for all of them.
	a.cancel(errStopping)
	f.waitForCancels("a", shardCount)
	require.Equal(t, byte('.'), waitForPending(shardCount - 1)[one])
	handOff((one + 1) % shardCount)
	select {
	case <-a.done:
		t.Fatal("Run returned while work was still running")
	default:
	}
	f.unblockStops()
	f.waitForBalance("b")
	await(t, a.done, "the member to exit")
	require.ErrorIs(t, a.err, errStopping)
	require.NotErrorIs(t, a.err, recipes.ErrLost)
	require.Equal(t, 2*shardCount, f.startCount())
}

// testPartitionMismatch checks that members with different shard counts cannot run at the same time.
func testPartitionMismatch(t *testing.T, env *testEnv) {
	ctx := testContext(t)
	f := newFleet(t)
	a := f.join(env.client(t, Options{}), "a")
	f.waitForBalance("a")
	f.blockStops()
	idle := func(context.Context, *recipes.Shard) error { return nil }
	c := env.client(t, Options{})
	other, err := c.Partition(partitionName, 2*shardCount, &recipes.PartitionOptions{Settle: 1})
	require.NoError(t, err)
	requireConflict := func() {
		t.Helper()
		err := other.Run(ctx, idle)
		require.ErrorIs(t, err, recipes.ErrConflict)
		require.ErrorContains(t, err, "16 shards, not 32")
	}
	requireConflict()
	_, err = other.Owners(ctx)
	require.ErrorIs(t, err, recipes.ErrConflict)
	err = nil
	for _, watchErr := range other.Watch(ctx) {
		err = watchErr
	}
	require.ErrorIs(t, err, recipes.ErrConflict)

	a.cancel(errStopping)
	f.waitForCancels("a", shardCount)
	requireConflict() // work with the old shard count is still running
	require.Equal(t, shardCount, f.startCount())
	f.unblockStops()
	await(t, a.done, "the member to exit")

	working := make(chan int, 2*shardCount)
	stop := runPartition(t, other, func(_ context.Context, shard *recipes.Shard) error {
		working <- shard.Index()
		return nil
	})
	eventually(t, "work to start on all shards", func() bool { return len(working) == 2*shardCount })
	owners, err := other.Owners(ctx)
	require.NoError(t, err)
	require.Len(t, owners, 2*shardCount)
	require.ErrorIs(t, partition(t, c, nil).Run(ctx, idle), recipes.ErrConflict)
	stop()
}

// testPartitionLoss stalls a member until its session expires. Its work must be canceled before another member takes
// over, and it must rejoin afterward.
func testPartitionLoss(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.server.Link(t)
	f := newFleet(t)
	f.join(env.client(t, Options{TTL: mediumTTL, Link: link}), "a")
	f.waitForBalance("a")
	f.join(env.client(t, Options{}), "b")
	owners := f.waitForBalance("ab")
	link.StallBoth()
	f.waitForBalance("b")
	f.mu.Lock()
	for i, owner := range owners {
		if owner == 'a' && !f.lostAt[i].Before(f.startedAt[i]) {
			t.Errorf("shard %d had a new owner %v before the loss was detected", i, f.lostAt[i].Sub(f.startedAt[i]))
		}
	}
	f.mu.Unlock()
	link.Resume()
	f.waitForBalance("ab")
}

// testPartitionExpire checks that a member whose session expires rejoins and regains its shards, and that no other
// shard moves.
func testPartitionExpire(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	f := newFleet(t)
	a := f.join(env.client(t, Options{}), "a")
	f.waitForBalance("a")
	b := f.join(env.client(t, Options{}), "b")
	owners := f.waitForBalance("ab")
	tokens := f.tokens()
	f.allowOverlap("b")
	reported := make(chan error, 100)
	f.mu.Lock()
	b.onError = func(err error) { reported <- err }
	f.mu.Unlock()
	old := b.client.SessionID()
	env.server.Expire(t, old)
	eventually(t, "OnError to be called", func() bool { return len(reported) > 0 })
	var lost *recipes.LostError
	require.ErrorAs(t, <-reported, &lost)
	require.NotEqual(t, recipes.LostBroken, lost.Reason, "an expiry is not reported as a break")
	eventually(t, "a new session", func() bool { return b.client.SessionID() != "" && b.client.SessionID() != old })
	f.waitForOwners(owners)
	for i, token := range f.tokens() {
		if owners[i] == 'a' {
			require.Equal(t, tokens[i], token, "shard %d must not move", i)
		}
	}
	require.Zero(t, f.count(func() int { return a.errs }))
}

// tokens returns the latest fencing token of each shard.
func (f *fleet) tokens() []uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	tokens := make([]uint64, shardCount)
	for i := range tokens {
		tokens[i] = f.lastToken[i]
	}
	return tokens
}

// testPartitionStandBy runs two members with the same name. When the first stops, the second must take over exactly
// its shards.
func testPartitionStandBy(t *testing.T, env *testEnv) {
	f := newFleet(t)
	f.join(env.client(t, Options{}), "b")
	f.waitForBalance("b")
	first := f.join(env.client(t, Options{}), "a")
	owners := f.waitForBalance("ab")
	second := env.client(t, Options{})
	f.join(second, "a")
	starts := f.startCount()
	observer := partition(t, env.client(t, Options{}), nil)
	eventually(t, "the standby to join", func() bool {
		objects := listObjects(t, second, recipes.Filter{})
		return slices.ContainsFunc(objects, func(o recipes.Object) bool {
			return slices.ContainsFunc(o.Entries, func(e recipes.Entry) bool { return e.Session == second.SessionID() })
		})
	})
	first.stop(t)
	f.waitForOwners(owners)
	require.Equal(t, starts+shardCount/2, f.startCount())
	list, err := observer.Owners(context.Background())
	require.NoError(t, err)
	for _, o := range list {
		if o.Member == "a" {
			require.Equal(t, second.SessionID(), o.Session)
		}
	}
}

// testPartitionWork checks work that fails (shard 3), returns early (shard 4), or fails after it is canceled (shard
// 5).
func testPartitionWork(t *testing.T, env *testEnv) {
	failure := errors.New("work failed")
	var mu sync.Mutex
	calls, reported := map[int]int{}, []error{}
	p := partition(t, env.client(t, Options{}), &recipes.PartitionOptions{
		Settle: 1,
		OnError: func(err error) {
			mu.Lock()
			defer mu.Unlock()
			reported = append(reported, err)
		},
	})
	ctx, cancel := context.WithCancelCause(context.Background())
	done := make(chan error, 1)
	tokens := map[int]uint64{}
	go func() {
		done <- p.Run(ctx, func(ctx context.Context, shard *recipes.Shard) error {
			mu.Lock()
			defer mu.Unlock()
			i := shard.Index()
			calls[i]++
			if i == 3 && calls[i] > 1 && tokens[i] != shard.Token() {
				t.Error("failed work must be retried with the same fencing token")
			}
			tokens[i] = shard.Token()
			assert.False(t, shard.Deadline().Before(time.Now()), "the deadline has passed")
			switch {
			case i == 3 && calls[i] <= 2:
				return failure
			case i == 4:
				return nil
			}
			mu.Unlock()
			<-ctx.Done()
			mu.Lock()
			assert.ErrorIs(t, context.Cause(ctx), errStopping)
			if i == 5 {
				return failure
			}
			return context.Cause(ctx)
		})
	}()
	eventually(t, "the third call", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return calls[3] == 3 && len(calls) == shardCount
	})
	observer := partition(t, env.client(t, Options{}), nil)
	list, err := observer.Owners(context.Background())
	require.NoError(t, err)
	for _, o := range list {
		require.NotZero(t, o.Token, "shard %d is kept", o.Shard)
		require.Len(t, o.Member, 26, "the member name is generated")
	}
	cancel(errStopping)
	require.ErrorIs(t, <-done, errStopping)
	require.Len(t, reported, 3, "two failures, and one while stopping: %v", reported)
	for _, err := range reported {
		require.ErrorIs(t, err, failure)
	}
	require.ErrorContains(t, reported[2], "shard 5")
	require.Equal(t, 3, calls[3], "calls for the failing shard")
	delete(calls, 3)
	for i, n := range calls {
		require.Equal(t, 1, n, "calls for shard %d", i)
	}
}
