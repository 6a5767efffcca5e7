package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// openSome connects to the backends, at least one of which must answer. The others, and those that have
// nothing to keep locks in yet, are dialled when they are watched.
func openSome(ctx context.Context, backends []backend) ([]watchCloser, error) {
	clients := make([]watchCloser, len(backends))
	errs := make([]error, len(backends))
	var wg sync.WaitGroup
	for i, b := range backends {
		wg.Go(func() {
			var client service
			if client, errs[i] = b.open(ctx, dialOptions{looks: true}); errs[i] == nil {
				clients[i] = client
			}
		})
	}
	wg.Wait()
	answered := slices.ContainsFunc(errs, func(err error) bool { return err == nil || errors.Is(err, recipes.ErrNoStore) })
	var failed error
	for i, err := range errs {
		switch {
		case err == nil:
		case answered && pending(err):
			late := &lateBackend{backend: backends[i], state: "is unreachable; retrying in the background", ready: make(chan struct{})}
			if errors.Is(err, recipes.ErrNoStore) {
				late.state = "has no lock table or database file yet; retrying in the background"
			}
			clients[i] = late
		default:
			failed = cmp.Or(failed, err)
		}
	}
	if failed == nil {
		return clients, nil
	}
	for _, client := range clients {
		if client != nil {
			client.Close()
		}
	}
	return nil, failed
}

// A watchCloser is what the console needs of a client, and its end.
type watchCloser interface {
	console.Watcher
	record.Follower
	io.Closer
}

// pending reports whether an error of a backend can pass while the console runs.
func pending(err error) bool {
	return errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, recipes.ErrNoStore)
}

// A lateBackend is one that did not answer yet, or has no table or file yet, which is to have no locks.
type lateBackend struct {
	backend
	state string // for people

	first  sync.Once
	client service       // the first that has connected, which all share
	ready  chan struct{} // is closed when there is one
}

var _ console.LateWatcher = (*lateBackend)(nil)

// redialPause is how long a backend that does not answer is left alone.
const redialPause = 2 * time.Second

// current returns the client, nil if there is none yet.
func (b *lateBackend) current() service {
	select {
	case <-b.ready:
		return b.client
	default:
		return nil
	}
}

// Connected waits until Watch or Follow has connected.
func (b *lateBackend) Connected(ctx context.Context) (console.Watcher, error) {
	select {
	case <-b.ready:
		return b.client, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Close is for when nobody watches or follows any more.
func (b *lateBackend) Close() error {
	if client := b.current(); client != nil {
		return client.Close()
	}
	return nil
}

func (b *lateBackend) Engine() string {
	if client := b.current(); client != nil {
		return client.Engine()
	}
	return schemeOf(b.url)
}

// connect returns the client, and dials once if there is none. Callers don't wait for each other, as a dial can take long to fail.
func (b *lateBackend) connect(ctx context.Context) (service, error) {
	if client := b.current(); client != nil {
		return client, nil
	}
	client, err := b.open(ctx, dialOptions{looks: true})
	if err != nil {
		return nil, err
	}
	b.first.Do(func() {
		b.client = client
		close(b.ready)
	})
	if client != b.client {
		client.Close()
	}
	return b.client, nil
}

// dialled dials until the backend answers. It tells of each error that can pass, and ends when nobody listens.
func (b *lateBackend) dialled(ctx context.Context, tell func(err error) bool) (service, error) {
	for {
		client, err := b.connect(ctx)
		if !pending(err) || ctx.Err() != nil {
			return client, err
		}
		if !tell(err) {
			return nil, nil
		}
		retry.Sleep(ctx, redialPause)
	}
}

// Watch dials until the backend answers, and watches it then.
func (b *lateBackend) Watch(ctx context.Context, filter recipes.Filter) iter.Seq2[recipes.Change, error] {
	return func(yield func(recipes.Change, error) bool) {
		client, err := b.dialled(ctx, func(err error) bool {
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

// Follow dials until the backend answers, and tells then what happens there.
func (b *lateBackend) Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		client, err := b.dialled(ctx, func(err error) bool { return yield(recipes.Event{Type: recipes.EventLost, Err: err}, nil) })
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
