package ratelimit

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// slowRefill has 10 tokens, and gains none during a test.
var slowRefill = Config{Rate: Rate{1, time.Hour}, Burst: 10, Mode: Exact}

func withHooks(t *testing.T, test func(t *testing.T, store *hookstore.Store, own, other *recipes.Client)) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		store := hookstore.New(t, server, nil)
		test(t, store, store.Open(t, nil), hookstore.New(t, server, nil).Open(t, nil))
	})
}

func takeN(t *testing.T, c *recipes.Client, key string, n int64, config Config) bool {
	d, err := Take(t.Context(), c, "api", key, n, &Options{Config: config})
	require.NoError(t, err)
	return d.OK
}

// TestWriteThatWasNeverAppliedAdmitsNothing fails a write, and lets another process take the tokens instead.
func TestWriteThatWasNeverAppliedAdmitsNothing(t *testing.T) {
	withHooks(t, func(t *testing.T, store *hookstore.Store, own, other *recipes.Client) {
		require.True(t, takeN(t, other, "", 1, slowRefill))
		store.Once(t, "Swap", driver.SpaceRate, func(context.Context, func() error) error {
			require.True(t, takeN(t, other, "", 9, slowRefill))
			return errors.New("connection reset")
		})
		require.False(t, takeN(t, own, "", 9, slowRefill))
	})
}

func TestWriteSettlesLostAndReturnedTokens(t *testing.T) {
	withHooks(t, func(t *testing.T, _ *hookstore.Store, own, _ *recipes.Client) {
		l := mustNew(t, own, &Options{Config: Config{Rate: PerSecond(10), Burst: 100}})
		defer func() { _ = l.Close(t.Context()) }()
		b, err := l.bucket("")
		require.NoError(t, err)
		b.tokens.add(50, int64(time.Hour), time.Now().Add(time.Hour).UnixNano(), false)
		s := bucketAt(t, 0)
		s.Procs["a"] = proc{Out: 1}
		b.syncer.applyWritten(&attempt{update: update{id: "a"}, record: s, grant: grant{lost: true, tokens: 1}, wall: time.Now().UnixNano()})
		require.EqualValues(t, 1, b.tokens.free.Load())

		b.tokens.trim(0)
		b.syncer.applyWritten(&attempt{update: update{id: "a", returned: 1}, record: s})
		require.Zero(t, b.syncer.buildReport().returned, "a token may be returned only once")

		late := &attempt{update: update{id: "a", seq: 7}, record: s, grant: grant{tokens: 5}, blind: true}
		s.Procs["a"] = proc{Out: 5, Seq: 7}
		b.syncer.inDoubt, b.syncer.replica.known.Value = late, *s
		time.Sleep(minPristineTime)
		b.syncer.resolveLostWrite()
		require.Zero(t, b.tokens.free.Load(), "the key may have been used up and deleted before the blind write arrived")
	})
}

func TestPruneSparesAKeyThatIsUsedDuringTheCall(t *testing.T) {
	withHooks(t, func(t *testing.T, store *hookstore.Store, own, other *recipes.Client) {
		require.True(t, takeN(t, other, "ann", 1, slowRefill))
		time.Sleep(2 * time.Hour)
		store.Intercept(func(r hookstore.Request) hookstore.Hook {
			if r.Method != "List" || r.Space != driver.SpaceRate || r.N != 2 { // the listing of the keys
				return nil
			}
			return hookstore.After(func() { require.True(t, takeN(t, other, "ann", 10, slowRefill)) })
		})
		removed, err := Prune(t.Context(), own, "api", time.Minute)
		require.NoError(t, err)
		require.Zero(t, removed)
		require.False(t, takeN(t, other, "ann", 1, slowRefill))
	})
}

// TestPruneWaitsBeforeItDeletes checks the delay on which a blind write relies.
func TestPruneWaitsBeforeItDeletes(t *testing.T) {
	withHooks(t, func(t *testing.T, _ *hookstore.Store, own, _ *recipes.Client) {
		require.True(t, takeN(t, own, "ann", 1, slowRefill))
		time.Sleep(time.Hour)
		start := time.Now()
		removed, err := Prune(t.Context(), own, "api", 0)
		require.NoError(t, err)
		require.Equal(t, 1, removed)
		require.Equal(t, minPristineTime, time.Since(start))
	})
}
