package redis_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/redis"
)

func TestCombinedCallsFailSeparately(t *testing.T) {
	t.Parallel()
	server, ctx := redisserver.Start(t), t.Context()
	admin := server.Client(t)
	createUser(t, server, "app", "+@all &* ~{* ~orders/*")
	b, err := redis.Backend("redis://app:secret@" + server.Addr())
	require.NoError(t, err)
	defer func() { require.NoError(t, b.Leaser.Close()) }()
	require.NoError(t, b.Ops.OpenSession(ctx, "s", time.Minute))
	combine := func(calls ...txstore.Call) ([]txstore.Result, error) {
		return b.Ops.(txstore.Combiner).Combine(ctx, calls)
	}

	require.NoError(t, admin.LPush(ctx, "{0}lockctl:recipes:#rate damaged ", "x").Err())
	get := txstore.Call{Op: txstore.OpGet, Key: txstore.Key{Queue: driver.Queue{Space: driver.SpaceRate, Name: "damaged"}}}
	results, err := combine(get, txtest.EnterCall("s", 0, "orders/1"))
	require.NoError(t, err)
	require.ErrorContains(t, results[0].Err, "WRONGTYPE")
	require.NoError(t, results[1].Err)

	leave := txstore.Call{Op: txstore.OpLeave, Session: "s", Key: results[1].Own.Key}
	_, err = combine(leave, txtest.EnterCall("s", 1, "denied"))
	require.ErrorIs(t, err, txstore.ErrDeclined)

	// The release would otherwise let the script exceed maxmemory.
	require.NoError(t, admin.ConfigSet(ctx, "maxmemory", "1").Err())
	_, err = combine(leave, txtest.EnterCall("s", 1, "orders/2"))
	require.ErrorIs(t, err, txstore.ErrDeclined)
	require.NoError(t, leave.Run(ctx, b.Ops).Err)
}
