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
	p, err := env.client(t, Options{Label: "a"}).Partition("ingest", 2, &recipes.PartitionOptions{Member: "a", Settle: time.Millisecond})
	require.NoError(t, err)
	stop := runPartition(t, p, func(ctx context.Context, _ *recipes.Shard) error {
		<-ctx.Done()
		return nil
	})
	obs.expect("partition ingest: 1 member, 2 shards owned | member a, owner 0 a, owner 1 a")
	stop()
	eventually(t, "the partition to be gone", func() bool { return obs.size() == 0 })
}
