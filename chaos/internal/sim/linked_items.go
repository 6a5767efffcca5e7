package sim

import (
	"context"
	"slices"

	"github.com/lockctl/lockctl/internal/batch"
)

// maxSwapped is the longest prefix that SwapBatch handles. It is scaled down, so that a workload's items need several requests.
const maxSwapped = 2

func (s fullStore) SwapBatch(ctx context.Context, swaps []batch.Swap) ([]bool, error) {
	swaps = batch.Ascending(swaps[:min(len(swaps), maxSwapped)])
	if len(swaps) > 1 {
		s.link.ran("SwapBatch")
		if slices.ContainsFunc(swaps, batch.Swap.Replaces) {
			s.link.ran("SwapBatch that replaces")
		}
	}
	applied, err := write(ctx, s.link, "SwapBatch", func(ctx context.Context) ([]bool, error) { return s.ensemble.store.SwapBatch(ctx, swaps) })
	if err != nil {
		return make([]bool, len(swaps)), err
	}
	return applied, nil
}

func (c linkedCombiner) SwapItems(ctx context.Context, swaps []batch.Swap, quiet bool) ([]bool, error) {
	if len(swaps) > 1 {
		c.link.ran("SwapItems")
	}
	return c.Ops.SwapItems(ctx, swaps, quiet)
}

// itemPaths returns the Paths for batches of several work items. In the first Cycle, work queues don't run on ZooKeeper.
func itemPaths() []string {
	return []string{etcd.path("SwapBatch"), etcd.path("SwapBatch that replaces"), txStore.path("SwapItems")}
}
