package ratelimittest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testCostOfNewKeys checks that a new key costs no more than creating a register, however many keys came before it.
func testCostOfNewKeys(t *testing.T, env *suite.Env) {
	ctx, client := testwait.Context(t), env.Client(t, recipetest.Options{})
	var create recipetest.Cost
	for _, name := range []string{"warm-up", "measured"} {
		r, err := recipes.NewRegister[int](client, name)
		require.NoError(t, err)
		before := env.Server.Cost(t)
		_, err = r.Empty().Swap(ctx, 1)
		require.NoError(t, err)
		create = env.Server.Cost(t).Sub(before)
	}
	o := options(noRefill, 3)
	o.MaxKeys = 10
	l := newFleet(t, env).joinWithClient(client, o)
	allow(t, l, "warm-up")
	before := env.Server.Cost(t)
	_, err := ratelimit.Inspect(ctx, client, name)
	require.NoError(t, err)
	read := env.Server.Cost(t).Sub(before)

	for _, keys := range []int{20, 100} {
		start, before := time.Now(), env.Server.Cost(t)
		for i := range keys {
			require.True(t, allow(t, l, fmt.Sprint(keys, "/", i)).OK)
		}
		cost, seconds := env.Server.Cost(t).Sub(before), time.Since(start).Seconds()
		// The limiter polls its configuration four times per second, and repeats a write that took a whole second.
		require.LessOrEqual(t, cost.Reads, keys*create.Reads+read.Reads*int(3+8*seconds), "reads for %d keys", keys)
		require.LessOrEqual(t, cost.Commits, keys*create.Commits+(1+create.Commits)*int(seconds), "commits for %d keys", keys)
	}
}

// testOneTimeKeysAreDeleted checks that keys leave the backend even if they were evicted from memory first.
func testOneTimeKeysAreDeleted(t *testing.T, env *suite.Env) {
	o := options(ratelimit.PerSecond(10), 10)
	o.MaxKeys = 5
	l, client := newFleet(t, env).join(o), env.Client(t, recipetest.Options{})
	for i := range 30 {
		require.True(t, allow(t, l, fmt.Sprint(i)).OK)
	}
	testwait.Eventually(t, "all keys to be deleted", func() bool {
		keys, err := client.Objects(testwait.Context(t), recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}, Prefix: name + "/"})
		require.NoError(t, err)
		return len(keys) == 0
	})
}

// testKeysAreShared checks that a key that is new to one process does not get a new budget if another has used it.
func testKeysAreShared(t *testing.T, env *suite.Env) {
	limiters := newFleet(t, env).joinN(3, options(noRefill, 2))
	for round := range 5 {
		for i, l := range limiters {
			require.True(t, allow(t, l, fmt.Sprint("own/", i, "/", round)).OK)
			require.Equal(t, i < 2, allow(t, l, fmt.Sprint("shared/", round)).OK, "process %d", i)
		}
	}
}

// testKeysSpareOtherLimiters checks that a key does not spend the tokens of a limiter that has the same stored name, nor those
// of its keys.
func testKeysSpareOtherLimiters(t *testing.T, env *suite.Env) {
	ctx, client := testwait.Context(t), env.Client(t, recipetest.Options{})
	set(t, client, name, ratelimit.Config{Rate: noRefill, Burst: 5})
	takeNested := func(key string) bool {
		d, err := ratelimit.Take(ctx, client, name+"/admin", key, 1, options(noRefill, 2))
		require.NoError(t, err)
		return d.OK
	}
	require.True(t, takeNested(""))
	require.True(t, takeNested("ann"))
	for _, key := range []string{"admin", "admin/ann", "admin/bob"} {
		require.True(t, take(t, client, key, 5).OK, key)
		require.False(t, take(t, client, key, 1).OK, key)
	}
	require.Equal(t, []bool{true, true, true}, []bool{takeNested(""), takeNested("ann"), takeNested("bob")})
	require.Equal(t, []bool{false, false, true}, []bool{takeNested(""), takeNested("ann"), takeNested("bob")})
}
