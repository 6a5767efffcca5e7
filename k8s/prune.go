package k8s

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/recipes/driver"
)

// pruneBatchSize is small because each deletion is a request of its own.
const pruneBatchSize = 50

// Prune implements driver.Pruner. It deletes only Leases that this package created and that no other program holds.
// Fencing tokens are resource versions, so they don't depend on the Lease.
func (s *store) Prune(ctx context.Context, request driver.PruneRequest) (driver.Pruned, error) {
	leases, next, err := s.page(ctx, request.Cursor, pruneBatchSize)
	if err != nil {
		return driver.Pruned{}, err
	}
	pruned := driver.Pruned{Next: next}
	for _, l := range leases {
		if !l.deletable() || l.id() != "" && l.foreign() || time.Since(l.Spec.Renewed.Add(l.ttl())) < request.Unused {
			continue
		}
		if left := s.seen.observe(l).left(); left > 0 { // the holder's clock may be behind
			pruned.Pending = max(pruned.Pending, left)
			continue
		}
		switch err := s.delete(ctx, l); {
		case err == nil:
			pruned.Removed++
		case !errors.Is(err, kubeapi.ErrConflict) && !errors.Is(err, kubeapi.ErrNotFound):
			return pruned, err
		}
	}
	return pruned, nil
}
