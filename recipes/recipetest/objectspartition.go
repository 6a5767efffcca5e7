package recipetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// testObjectsPartition checks that a partition's object lists its members and shard owners.
func testObjectsPartition(t *testing.T, env *testEnv) {
	obs := env.observe(t)
	run := func(label string) (stop func()) {
		p, err := env.client(t, Options{Label: label}).Partition("ingest", 2, &recipes.PartitionOptions{Member: label, Settle: time.Millisecond})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() {
			ended <- p.Run(ctx, func(ctx context.Context, _ *recipes.Shard) error {
				<-ctx.Done()
				return nil
			})
		}()
		return func() {
			cancel()
			require.ErrorIs(t, <-ended, context.Canceled)
		}
	}
	stop := run("a")
	obs.expect("partition ingest: 1 member, 2 shards owned | member a, owner 0 a, owner 1 a")
	stop()
	eventually(t, "the partition to be gone", func() bool {
		obs.mu.Lock()
		defer obs.mu.Unlock()
		return len(obs.objects) == 0
	})
}
