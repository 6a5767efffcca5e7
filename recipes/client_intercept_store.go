package recipes

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An interceptedStore implements every capability of a store. A storeDriver exposes only those that its driver has.
type interceptedStore struct {
	storeDriver
	i *interceptor
}

func (d *storeDriver) intercept(i interceptor) {
	w := &interceptedStore{*d, &i}
	d.Store = w
	replace[driver.AdaptiveStore](&d.adaptive, w)
	replace[detach.Admitter](&d.admitter, w)
	replace[driver.Clock](&d.clock, w)
	replace[driver.Counter](&d.counter, w)
	replace[driver.BatchCreator](&d.batcher, w)
	replace[detach.Creator](&d.creator, w)
	replace[driver.BatchDeleter](&d.deleter, w)
	replace[driver.Detacher](&d.detacher, w)
	replace[dispatch.Enqueuer](&d.enqueuer, w)
	replace[driver.Evicter](&d.evicter, w)
	replace[driver.Expirer](&d.expirer, w)
	replace[detach.Finder](&d.finder, w)
	replace[dispatch.Inspector](&d.inspector, w)
	replace[driver.Journal](&d.journal, w)
	replace[detach.Keeper](&d.keeper, w)
	replace[driver.Reaper](&d.reaper, w)
	replace[driver.Stopwatch](&d.stopwatch, w)
	replace[batch.Store](&d.swapper, w)
}

func (w *interceptedStore) TTLRange() (shortest, longest time.Duration) { return w.adaptive.TTLRange() }
func (w *interceptedStore) Detach(session string)                       { w.detacher.Detach(session) }
func (w *interceptedStore) Expires(space string) bool                   { return w.expirer.Expires(space) }
func (w *interceptedStore) Server() string                              { return w.admitter.Server() }

func (w *interceptedStore) Connect(ctx context.Context) (driver.Session, error) {
	return send(ctx, w.i.in(laneDirect), "connect", "", func() (driver.Session, error) { return w.Store.Connect(ctx) })
}

func (w *interceptedStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	return send(ctx, w.i.in(listLane(scope)), "list", scopeName(scope), func() ([]driver.Entry, error) { return w.Store.List(ctx, scope) })
}

func (w *interceptedStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	return w.i.watch(ctx, sink, func() error { return w.Store.Watch(ctx, scope, sink) })
}

func (w *interceptedStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	return send(ctx, w.i, "swap", displayName(old.Queue), func() (driver.Entry, error) { return w.Store.Swap(ctx, old, value) })
}

func (w *interceptedStore) ConnectFor(ctx context.Context, ttl time.Duration) (driver.Session, error) {
	return send(ctx, w.i.in(laneDirect), "connect", "", func() (driver.Session, error) { return w.adaptive.ConnectFor(ctx, ttl) })
}

func (w *interceptedStore) Count(ctx context.Context, scope driver.Scope, limit int) (int, error) {
	return send(ctx, w.i, "list", displayName(driver.Queue{Name: scope.Name}), func() (int, error) {
		return w.counter.Count(ctx, scope, limit)
	})
}

func (w *interceptedStore) ReadClock(ctx context.Context) (time.Time, error) {
	return send(ctx, w.i, "list", "", func() (time.Time, error) { return w.clock.ReadClock(ctx) })
}

func (w *interceptedStore) ReadStopwatch(ctx context.Context) (driver.Reading, error) {
	return send(ctx, w.i, "list", "", func() (driver.Reading, error) { return w.stopwatch.ReadStopwatch(ctx) })
}

func (w *interceptedStore) CreateBatch(ctx context.Context, items []driver.Entry) ([]bool, error) {
	return send(ctx, w.i, "swap", firstName(items), func() ([]bool, error) { return w.batcher.CreateBatch(ctx, items) })
}

func (w *interceptedStore) SwapBatch(ctx context.Context, swaps []batch.Swap) ([]bool, error) {
	var name string
	if len(swaps) > 0 {
		name = displayName(swaps[0].Old.Queue)
	}
	var declined error // not a failure of the request
	applied, err := send(ctx, w.i, "swap", name, func() ([]bool, error) {
		applied, err := w.swapper.SwapBatch(ctx, swaps)
		if errors.Is(err, batch.ErrDeclined) || errors.Is(err, errors.ErrUnsupported) {
			declined, err = err, nil
		}
		return applied, err
	})
	return applied, cmp.Or(err, declined)
}

func (w *interceptedStore) TallyItems(ctx context.Context, name string, prefix bool) ([]dispatch.Tally, error) {
	return send(ctx, w.i, "list", scopeName(driver.Scope{Name: name, Prefix: prefix}), func() ([]dispatch.Tally, error) {
		return w.inspector.TallyItems(ctx, name, prefix)
	})
}

func (w *interceptedStore) PageItems(ctx context.Context, request dispatch.Page) ([]driver.Entry, string, error) {
	return send2(ctx, w.i, "list", request.Queue, func() ([]driver.Entry, string, error) { return w.inspector.PageItems(ctx, request) })
}

func (w *interceptedStore) ListSummarized(ctx context.Context, scope driver.Scope, limit int) ([]driver.Entry, error) {
	return send(ctx, w.i.in(laneDirect), "list", scopeName(scope), func() ([]driver.Entry, error) { return w.inspector.ListSummarized(ctx, scope, limit) })
}

func (w *interceptedStore) WatchSummarized(ctx context.Context, scope driver.Scope, limit int, sink func(driver.Event)) error {
	return w.i.watch(ctx, sink, func() error { return w.inspector.WatchSummarized(ctx, scope, limit, sink) })
}

func (w *interceptedStore) DeleteBatch(ctx context.Context, old []driver.Entry) ([]bool, error) {
	deleted, err := send(ctx, w.i, "swap", "", func() ([]bool, error) { return w.deleter.DeleteBatch(ctx, old) })
	if deleted == nil { // the gate is closed
		deleted = make([]bool, len(old))
	}
	return deleted, err
}

func (w *interceptedStore) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, sequence uint64) error {
	return w.i.in(laneUpkeep).do(ctx, "update", displayName(e.Queue), func() error { return w.detacher.Extend(ctx, e, value, ttl, sequence) })
}

func (w *interceptedStore) KeepWaiter(ctx context.Context, e driver.Entry) error {
	return w.i.do(ctx, "update", displayName(e.Queue), func() error { return w.keeper.KeepWaiter(ctx, e) })
}

func (w *interceptedStore) JoinWaiter(ctx context.Context, e driver.Entry) (driver.Entry, error) {
	return send(ctx, w.i, "update", displayName(e.Queue), func() (driver.Entry, error) { return w.admitter.JoinWaiter(ctx, e) })
}

func (w *interceptedStore) Remove(ctx context.Context, e driver.Entry) error {
	return w.i.in(laneUpkeep).do(ctx, "leave", displayName(e.Queue), func() error { return w.detacher.Remove(ctx, e) })
}

func (w *interceptedStore) Evict(ctx context.Context, e driver.Entry) error {
	return w.i.in(laneUpkeep).do(ctx, "leave", displayName(e.Queue), func() error { return w.evicter.Evict(ctx, e) })
}

func (w *interceptedStore) FindEntry(ctx context.Context, q driver.Queue, id string, ttl time.Duration) (driver.Entry, error) {
	return send(ctx, w.i.in(laneUpkeep), "list", displayName(q), func() (driver.Entry, error) { return w.finder.FindEntry(ctx, q, id, ttl) })
}

func (w *interceptedStore) RemoveIdle(ctx context.Context, e driver.Entry) error {
	return w.i.in(laneUpkeep).do(ctx, "leave", displayName(e.Queue), func() error { return w.finder.RemoveIdle(ctx, e) })
}

func (w *interceptedStore) CreateEntry(ctx context.Context, r detach.Creation) (driver.Entry, error) {
	return send(ctx, w.i, "enter", displayName(r.Queue), func() (driver.Entry, error) { return w.creator.CreateEntry(ctx, r) })
}

func (w *interceptedStore) Reap(ctx context.Context, e driver.Entry) (time.Duration, error) {
	return send(ctx, w.i, "list", displayName(e.Queue), func() (time.Duration, error) { return w.reaper.Reap(ctx, e) })
}

func (w *interceptedStore) Enqueue(ctx context.Context, tx any, request dispatch.Enqueue) error {
	return w.i.in(laneDirect).do(ctx, "swap", request.Queue, func() error { return w.enqueuer.Enqueue(ctx, tx, request) })
}

func (w *interceptedStore) SwapExpiring(ctx context.Context, old driver.Entry, value []byte, ttl time.Duration) (driver.Entry, error) {
	return send(ctx, w.i, "swap", displayName(old.Queue), func() (driver.Entry, error) {
		return w.expirer.SwapExpiring(ctx, old, value, ttl)
	})
}

func (w *interceptedStore) Follow(ctx context.Context, scope driver.Scope, from driver.Position, sink func(driver.Event)) error {
	return w.i.watch(ctx, sink, func() error { return w.journal.Follow(ctx, scope, from, sink) })
}

func firstName(items []driver.Entry) string {
	if len(items) == 0 {
		return ""
	}
	return displayName(items[0].Queue)
}
