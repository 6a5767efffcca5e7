package recipes

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// An interceptedLeaser is like interceptedStore.
type interceptedLeaser struct {
	leaseDriver
	i *interceptor
}

func (d *leaseDriver) intercept(i interceptor) {
	w := &interceptedLeaser{*d, &i}
	d.Leaser = w
	replace[driver.Pruner](&d.pruner, w)
	replace[driver.ReleaseWatcher](&d.watcher, w)
}

func (w *interceptedLeaser) Acquire(ctx context.Context, lease driver.Lease, ttl time.Duration) (driver.Lease, error) {
	return send(ctx, w.i, "acquire", lease.Name, func() (driver.Lease, error) { return w.Leaser.Acquire(ctx, lease, ttl) })
}

func (w *interceptedLeaser) Renew(ctx context.Context, lease driver.Lease, ttl time.Duration) error {
	return w.i.do(ctx, "renew", lease.Name, func() error { return w.Leaser.Renew(ctx, lease, ttl) })
}

func (w *interceptedLeaser) Release(ctx context.Context, lease driver.Lease) error {
	return w.i.do(ctx, "release", lease.Name, func() error { return w.Leaser.Release(ctx, lease) })
}

func (w *interceptedLeaser) Reassign(ctx context.Context, lease driver.Lease, id string) error {
	return w.i.do(ctx, "update", lease.Name, func() error { return w.Leaser.Reassign(ctx, lease, id) })
}

func (w *interceptedLeaser) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	return send(ctx, w.i, "list", scopeName(scope), func() ([]driver.Lease, error) { return w.Leaser.List(ctx, scope) })
}

func (w *interceptedLeaser) Prune(ctx context.Context, request driver.PruneRequest) (driver.Pruned, error) {
	return send(ctx, w.i, "prune", "", func() (driver.Pruned, error) { return w.pruner.Prune(ctx, request) })
}

func (w *interceptedLeaser) Releases(ctx context.Context, name string) (<-chan struct{}, error) {
	return send(ctx, &interceptor{gate: w.i.gate}, "", name, func() (<-chan struct{}, error) { return w.watcher.Releases(ctx, name) })
}
