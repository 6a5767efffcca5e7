package recipes

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A setupGate keeps requests from a backend that the driver has not checked yet; see [Client.Prepare]. To the recipes,
// that looks like any other outage. Only a client that was created during an outage has a gate.
type setupGate struct {
	closed  <-chan struct{}              // the client is closed
	failure atomic.Pointer[setupFailure] // nil once the gate is open
}

// A setupFailure is the result of the latest attempt to set up the backend.
type setupFailure struct {
	err      error
	outdated chan struct{} // closed when the next attempt has finished
}

// update records the result of an attempt. A nil error opens the gate.
func (g *setupGate) update(err error) {
	if isOutage(err) { // don't wrap err, whose timeout would look like that of the caller's context
		err = errdetail.Errorf(ErrUnavailable, "not connected yet: %s", err.Error())
	}
	var next *setupFailure
	if err != nil {
		next = &setupFailure{err: err, outdated: make(chan struct{})}
	}
	if previous := g.failure.Swap(next); previous != nil {
		close(previous.outdated)
	}
}

// check returns nil if the gate is open, and otherwise the error for a request.
func (g *setupGate) check() error {
	f := g.failure.Load()
	if f == nil {
		return nil
	}
	select {
	case <-g.closed:
		return driver.ErrClosed
	default:
		return f.err
	}
}

// await blocks a watch until the gate is open, and reports failures as [driver.Store.Watch] does.
func (g *setupGate) await(ctx context.Context, sink func(driver.Event)) error {
	for f := g.failure.Load(); f != nil; f = g.failure.Load() {
		if isPermanent(f.err) {
			return f.err
		}
		sink(driver.Event{Type: driver.Lost, Err: f.err})
		select {
		case <-f.outdated:
		case <-g.closed:
			return driver.ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// installGate wraps every request that needs no session.
func (c *Client) installGate(g *setupGate) {
	d := c.store
	d.Store = gatedStore{d.Store, g}
	if d.adaptive != nil {
		d.adaptive = gatedAdaptive{d.adaptive, g}
	}
	if d.counter != nil {
		d.counter = gatedCounter{d.counter, g}
	}
	if d.creator != nil {
		d.creator = gatedCreator{d.creator, g}
	}
	if d.inspector != nil {
		d.inspector = gatedInspector{d.inspector, g}
	}
	if d.deleter != nil {
		d.deleter = gatedDeleter{d.deleter, g}
	}
	if d.detacher != nil {
		d.detacher = gatedDetacher{d.detacher, g}
	}
	if d.enqueuer != nil {
		d.enqueuer = gatedEnqueuer{d.enqueuer, g}
	}
	if d.expirer != nil {
		d.expirer = gatedExpirer{d.expirer, g}
	}
	if d.stopwatch != nil {
		d.stopwatch = gatedStopwatch{d.stopwatch, g}
	}
	if c.journal != nil {
		c.journal = gatedJournal{c.journal, g}
	}
	if c.bridge != nil {
		c.bridge.leases.leaser.installGate(g)
	}
}

func (d *leaseDriver) installGate(g *setupGate) {
	d.Leaser = gatedLeaser{d.Leaser, g}
	if d.pruner != nil {
		d.pruner = gatedPruner{d.pruner, g}
	}
	if d.watcher != nil {
		d.watcher = gatedWatcher{d.watcher, g}
	}
}

type gatedStore struct {
	driver.Store
	*setupGate
}

func (g gatedStore) Connect(ctx context.Context) (driver.Session, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	return g.Store.Connect(ctx)
}

func (g gatedStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	return g.Store.List(ctx, scope)
}

func (g gatedStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	if err := g.await(ctx, sink); err != nil {
		return err
	}
	return g.Store.Watch(ctx, scope, sink)
}

func (g gatedStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	if err := g.check(); err != nil {
		return driver.Entry{}, err
	}
	return g.Store.Swap(ctx, old, value)
}

type gatedAdaptive struct {
	driver.AdaptiveStore
	*setupGate
}

func (g gatedAdaptive) ConnectFor(ctx context.Context, ttl time.Duration) (driver.Session, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	return g.AdaptiveStore.ConnectFor(ctx, ttl)
}

type gatedCounter struct {
	driver.Counter
	*setupGate
}

func (g gatedCounter) Count(ctx context.Context, scope driver.Scope, limit int) (int, error) {
	if err := g.check(); err != nil {
		return 0, err
	}
	return g.Counter.Count(ctx, scope, limit)
}

type gatedCreator struct {
	driver.BatchCreator
	*setupGate
}

func (g gatedCreator) CreateBatch(ctx context.Context, items []driver.Entry) ([]bool, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	return g.BatchCreator.CreateBatch(ctx, items)
}

type gatedInspector struct {
	dispatch.Inspector
	*setupGate
}

func (g gatedInspector) TallyItems(ctx context.Context, name string, prefix bool) ([]dispatch.Tally, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	return g.Inspector.TallyItems(ctx, name, prefix)
}

func (g gatedInspector) PageItems(ctx context.Context, request dispatch.Page) ([]driver.Entry, string, error) {
	if err := g.check(); err != nil {
		return nil, "", err
	}
	return g.Inspector.PageItems(ctx, request)
}

func (g gatedInspector) ListSummarized(ctx context.Context, scope driver.Scope, limit int) ([]driver.Entry, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	return g.Inspector.ListSummarized(ctx, scope, limit)
}

func (g gatedInspector) WatchSummarized(ctx context.Context, scope driver.Scope, limit int, sink func(driver.Event)) error {
	if err := g.await(ctx, sink); err != nil {
		return err
	}
	return g.Inspector.WatchSummarized(ctx, scope, limit, sink)
}

type gatedDeleter struct {
	driver.BatchDeleter
	*setupGate
}

func (g gatedDeleter) DeleteBatch(ctx context.Context, old []driver.Entry) ([]bool, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	return g.BatchDeleter.DeleteBatch(ctx, old)
}

type gatedDetacher struct {
	driver.Detacher
	*setupGate
}

func (g gatedDetacher) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, sequence uint64) error {
	if err := g.check(); err != nil {
		return err
	}
	return g.Detacher.Extend(ctx, e, value, ttl, sequence)
}

func (g gatedDetacher) Remove(ctx context.Context, e driver.Entry) error {
	if err := g.check(); err != nil {
		return err
	}
	return g.Detacher.Remove(ctx, e)
}

type gatedEnqueuer struct {
	dispatch.Enqueuer
	*setupGate
}

func (g gatedEnqueuer) Enqueue(ctx context.Context, tx any, request dispatch.Enqueue) error {
	if err := g.check(); err != nil {
		return err
	}
	return g.Enqueuer.Enqueue(ctx, tx, request)
}

type gatedExpirer struct {
	driver.Expirer
	*setupGate
}

func (g gatedExpirer) SwapExpiring(ctx context.Context, old driver.Entry, value []byte, ttl time.Duration) (driver.Entry, error) {
	if err := g.check(); err != nil {
		return driver.Entry{}, err
	}
	return g.Expirer.SwapExpiring(ctx, old, value, ttl)
}

type gatedStopwatch struct {
	driver.Stopwatch
	*setupGate
}

func (g gatedStopwatch) ReadStopwatch(ctx context.Context) (driver.Reading, error) {
	if err := g.check(); err != nil {
		return driver.Reading{}, err
	}
	return g.Stopwatch.ReadStopwatch(ctx)
}

type gatedJournal struct {
	driver.Journal
	*setupGate
}

func (g gatedJournal) Follow(ctx context.Context, scope driver.Scope, from driver.Position, sink func(driver.Event)) error {
	if err := g.await(ctx, sink); err != nil {
		return err
	}
	return g.Journal.Follow(ctx, scope, from, sink)
}

type gatedLeaser struct {
	driver.Leaser
	*setupGate
}

func (g gatedLeaser) Acquire(ctx context.Context, lease driver.Lease, ttl time.Duration) (driver.Lease, error) {
	if err := g.check(); err != nil {
		return driver.Lease{}, err
	}
	return g.Leaser.Acquire(ctx, lease, ttl)
}

func (g gatedLeaser) Renew(ctx context.Context, lease driver.Lease, ttl time.Duration) error {
	if err := g.check(); err != nil {
		return err
	}
	return g.Leaser.Renew(ctx, lease, ttl)
}

func (g gatedLeaser) Release(ctx context.Context, lease driver.Lease) error {
	if err := g.check(); err != nil {
		return err
	}
	return g.Leaser.Release(ctx, lease)
}

func (g gatedLeaser) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	return g.Leaser.List(ctx, scope)
}

type gatedPruner struct {
	driver.Pruner
	*setupGate
}

func (g gatedPruner) Prune(ctx context.Context, request driver.PruneRequest) (driver.Pruned, error) {
	if err := g.check(); err != nil {
		return driver.Pruned{}, err
	}
	return g.Pruner.Prune(ctx, request)
}

type gatedWatcher struct {
	driver.ReleaseWatcher
	*setupGate
}

func (g gatedWatcher) Releases(ctx context.Context, name string) (<-chan struct{}, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	return g.ReleaseWatcher.Releases(ctx, name)
}
