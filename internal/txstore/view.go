package txstore

import (
	"context"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A view decides how much a watch reads and remembers of work queues, which can have millions of items. It serves one
// snapshot and the changes after it.
type view interface {
	// snapshot makes the first read, like Store.readLive.
	snapshot(ctx context.Context) (_ Snapshot, dead []Row, _ error)
	// reread makes a later read, like Store.read.
	reread(ctx context.Context) (Snapshot, error)
	// mirrors reports whether all reads include q.
	mirrors(q driver.Queue) bool
	// update returns those of a poll's changes that the watch reports, or ErrCursorExpired if it needs a new snapshot.
	update(ctx context.Context, changes []Change) ([]Change, error)
	// report sends the view's own events, after snapshot or update.
	report(sink func(driver.Event))
	close()
}

// A fullView has all rows in scope.
type fullView struct {
	store *Store
	scope driver.Scope
}

func (v fullView) snapshot(ctx context.Context) (Snapshot, []Row, error) {
	return v.store.readLive(ctx, v.scope)
}

func (v fullView) reread(ctx context.Context) (Snapshot, error) { return v.store.read(ctx, v.scope) }

func (fullView) update(_ context.Context, changes []Change) ([]Change, error) { return changes, nil }

func (fullView) mirrors(driver.Queue) bool { return true }
func (fullView) report(func(driver.Event)) {}
func (fullView) close()                    {}

// A historyView reports all changes, but does not read large queues. The history needs only the writes to items, which show
// how their claims end.
type historyView struct{ fullView }

func (historyView) mirrors(q driver.Queue) bool { return q.Space != driver.SpaceItem }

func (v historyView) snapshot(ctx context.Context) (Snapshot, []Row, error) {
	large, err := v.large(ctx)
	if err != nil {
		return Snapshot{}, nil, err
	}
	return v.store.readLive(ctx, v.scope, large...)
}

func (v historyView) reread(ctx context.Context) (Snapshot, error) {
	large, err := v.large(ctx)
	if err != nil {
		return Snapshot{}, err
	}
	return v.store.read(ctx, v.scope, large...)
}

func (v historyView) large(ctx context.Context) (queues []string, _ error) {
	tallies, err := v.store.largeQueues(ctx, v.scope, dispatch.MaxPage)
	for _, t := range tallies {
		queues = append(queues, t.Queue)
	}
	return queues, err
}
