package recipes_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestLossNamesObject checks that recipes that are built on locks name their own objects.
func TestLossNamesObject(t *testing.T) {
	ctx := t.Context()
	client := open(t, memory.NewServer(), nil)
	defer client.Close()

	group, err := client.Group("web")
	require.NoError(t, err)
	member, err := group.Join(ctx, nil)
	require.NoError(t, err)
	barrier, err := client.DoubleBarrier("phase", 1)
	require.NoError(t, err)
	crossing, err := barrier.Enter(ctx)
	require.NoError(t, err)
	queue, err := recipes.NewQueue[int](client, "mails", nil)
	require.NoError(t, err)
	_, err = queue.Put(ctx, 1, &recipes.PutOptions{ID: "7"})
	require.NoError(t, err)
	item, err := queue.Take(ctx)
	require.NoError(t, err)
	partition, err := client.Partition("users", 1, nil)
	require.NoError(t, err)
	owned, stopped := make(chan context.Context, 1), make(chan error, 1)
	go func() {
		stopped <- partition.Run(ctx, func(ctx context.Context, _ *recipes.Shard) error {
			owned <- ctx
			<-ctx.Done()
			return nil
		})
	}()
	shard := <-owned

	require.NoError(t, client.Close())
	require.Error(t, <-stopped)
	for what, held := range map[string]context.Context{
		`membership in group "web"`:        member.Context(),
		`entry in double barrier "phase"`:  crossing.Context(),
		`claim on item 7 of queue "mails"`: item.Context(),
		`shard 0 of partition "users"`:     shard,
	} {
		<-held.Done()
		require.EqualError(t, context.Cause(held), what+" lost: the client was closed")
	}
}

// TestMalformedValueNamesObject checks that recipes that are built on registers name their own objects, once.
func TestMalformedValueNamesObject(t *testing.T) {
	ctx := t.Context()
	client := open(t, memory.NewServer(), nil)
	defer client.Close()
	for _, space := range []string{driver.SpaceCounter, driver.SpaceLatch, driver.SpaceBarrier} {
		stored, err := recipes.NewRegisterIn[string](client, space, "x")
		require.NoError(t, err)
		_, err = stored.CompareAndSwap(ctx, 0, "malformed")
		require.NoError(t, err)
	}

	counter, err := client.Counter("x")
	require.NoError(t, err)
	_, err = counter.Get(ctx)
	require.Regexp(t, `^counter "x": conflicts with stored state: `, err)
	latch, err := client.Latch("x", 1)
	require.NoError(t, err)
	require.Regexp(t, `^latch "x": conflicts with stored state: `, latch.Wait(ctx))
	barrier, err := client.Barrier("x")
	require.NoError(t, err)
	_, err = barrier.IsSet(ctx)
	require.Regexp(t, `^barrier "x": conflicts with stored state: `, err)
}
