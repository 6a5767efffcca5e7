package serve

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// openWatchers connects to the backends concurrently, and fails unless at least one of them responds. The watcher of a
// backend that is unreachable or has no tables yet connects later.
func openWatchers(ctx context.Context, backends []backend.Backend) ([]*lazyWatcher, error) {
	watchers := make([]*lazyWatcher, len(backends))
	errs := make([]error, len(backends))
	var wg sync.WaitGroup
	for i, b := range backends {
		watchers[i] = &lazyWatcher{backend: b, ready: make(chan struct{})}
		wg.Go(func() {
			_, errs[i] = watchers[i].connect(ctx)
			watchers[i].noStore = errors.Is(errs[i], recipes.ErrNoStore)
		})
	}
	wg.Wait()
	responded := slices.ContainsFunc(errs, func(err error) bool { return err == nil || errors.Is(err, recipes.ErrNoStore) })
	failed := slices.IndexFunc(errs, func(err error) bool { return err != nil && (!responded || !isTemporary(err)) })
	if failed < 0 {
		return watchers, nil
	}
	for _, w := range watchers {
		w.Close()
	}
	return nil, errs[failed]
}

// isTemporary reports whether a connection error may go away while the console runs.
func isTemporary(err error) bool {
	return errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, recipes.ErrNoStore)
}

// A lazyWatcher monitors a backend for the console. Unless it is connected, it connects when it is watched or followed, and
// retries until it succeeds. A backend without its tables, keys or database file appears to be empty.
type lazyWatcher struct {
	backend backend.Backend
	noStore bool // at startup, the backend was reachable but had no tables, keys or database file

	once   sync.Once
	client backend.Client // the first to connect; shared by all callers
	ready  chan struct{}  // closed once client is set
}

var (
	_ console.LateWatcher = (*lazyWatcher)(nil)
	_ record.Follower     = (*lazyWatcher)(nil)
)

// redialInterval is the delay between attempts to connect to an unreachable backend.
const redialInterval = 2 * time.Second

// current returns the client, or nil if it has not connected yet.
func (w *lazyWatcher) current() backend.Client {
	select {
	case <-w.ready:
		return w.client
	default:
		return nil
	}
}

// Connected waits until Watch or Follow has connected.
func (w *lazyWatcher) Connected(ctx context.Context) (console.Watcher, error) {
	select {
	case <-w.ready:
		return w.client, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Close closes the connection, if there is one. Call it after Watch and Follow have returned.
func (w *lazyWatcher) Close() {
	if client := w.current(); client != nil {
		_ = client.Close() // it has only read
	}
}

// Engine returns the name of the store, or the URL's scheme until the backend has responded.
func (w *lazyWatcher) Engine() string {
	if client := w.current(); client != nil {
		return client.Engine()
	}
	return w.backend.Scheme()
}

// connect returns the client, dialing once if there is none. Callers dial concurrently, because a dial can be slow to
// fail.
func (w *lazyWatcher) connect(ctx context.Context) (backend.Client, error) {
	if client := w.current(); client != nil {
		return client, nil
	}
	c, err := w.backend.Open(ctx, backend.Options{NoCreate: true})
	if err != nil {
		return nil, err
	}
	w.once.Do(func() {
		w.client = c.Client
		close(w.ready)
	})
	if c.Client != w.client {
		c.Client.Close()
	}
	return w.client, nil
}

// awaitClient dials until the backend responds. It passes each temporary error to report, and returns nil, nil as soon as
// report returns false.
func (w *lazyWatcher) awaitClient(ctx context.Context, report func(err error) bool) (backend.Client, error) {
	for {
		client, err := w.connect(ctx)
		if !isTemporary(err) || ctx.Err() != nil {
			return client, err
		}
		if !report(err) {
			return nil, nil
		}
		retry.Sleep(ctx, redialInterval)
	}
}

// Watch dials until the backend responds, and then watches it.
func (w *lazyWatcher) Watch(ctx context.Context, filter recipes.Filter) iter.Seq2[recipes.Change, error] {
	return func(yield func(recipes.Change, error) bool) {
		client, err := w.awaitClient(ctx, func(err error) bool {
			if errors.Is(err, recipes.ErrNoStore) {
				return yield(recipes.Change{Kind: recipes.WatchSynced}, nil)
			}
			return yield(recipes.Change{Kind: recipes.WatchLost, Err: err}, nil)
		})
		if err != nil {
			yield(recipes.Change{}, err)
		}
		if client == nil {
			return
		}
		for change, err := range client.Watch(ctx, filter) {
			if !yield(change, err) {
				return
			}
		}
	}
}

// Follow dials until the backend responds, and then streams its events.
func (w *lazyWatcher) Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		client, err := w.awaitClient(ctx, func(err error) bool { return yield(recipes.Event{Type: recipes.EventLost, Err: err}, nil) })
		if err != nil && ctx.Err() == nil {
			yield(recipes.Event{}, err)
		}
		if client == nil {
			return
		}
		for event, err := range client.Follow(ctx, from) {
			if !yield(event, err) {
				return
			}
		}
	}
}
