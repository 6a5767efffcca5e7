package sim

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A linkedStore sends a store's requests over a link. It hides a fault only where package driver requires that. Profiles add the
// optional interfaces.
type linkedStore struct {
	ensemble *ensemble
	link     *link
	options  recipes.LeaseOptions
}

// write sends a request that may arrive late or twice.
func write[T any](ctx context.Context, l *link, op string, request func(context.Context) (T, error)) (T, error) {
	reply, err := l.send(ctx, op, true, func(ctx context.Context) (any, error) { return request(ctx) })
	result, _ := reply.(T)
	return result, err
}

// exec is like write, for a request without a result.
func exec(ctx context.Context, l *link, op string, request func(context.Context) error) error {
	_, err := l.send(ctx, op, true, func(ctx context.Context) (any, error) { return nil, request(ctx) })
	return err
}

func read[T any](ctx context.Context, l *link, request func(context.Context) (T, error)) (T, error) {
	reply, err := l.send(ctx, "Read", false, func(ctx context.Context) (any, error) { return request(ctx) })
	result, _ := reply.(T)
	return result, err
}

func (linkedStore) Engine() string { return "memory" }
func (linkedStore) Close() error   { return nil }

func (s linkedStore) Connect(ctx context.Context) (driver.Session, error) {
	return s.connect(ctx, s.options.TTL)
}

func (s linkedStore) connect(ctx context.Context, ttl time.Duration) (driver.Session, error) {
	session, err := write(ctx, s.link, "Connect", func(context.Context) (memorySession, error) { return s.ensemble.connect(ttl), nil })
	if err != nil {
		return nil, err
	}
	return s.ensemble.wrapSession(newLinkedSession(session, s.ensemble, s.link)), nil
}

func (s linkedStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	return read(ctx, s.link, func(context.Context) ([]driver.Entry, error) { return s.ensemble.list(scope), nil })
}

func (s linkedStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	return reconnecting(ctx, func() error {
		err := s.link.stream(ctx, func(ctx context.Context, receive func() bool) error {
			ctx, skip := context.WithCancelCause(ctx)
			defer skip(nil)
			err := s.ensemble.store.Watch(ctx, scope, func(e driver.Event) {
				if sent := time.Now(); !receive() || time.Since(sent) > s.link.run.ttl/8 {
					skip(errReset) // as on ZooKeeper, a watcher that has fallen behind sees only the latest state
				} else if ctx.Err() == nil {
					e.Entry = s.ensemble.present(e.Entry)
					sink(e)
				}
			})
			return cmp.Or(context.Cause(ctx), err)
		})
		if errors.Is(err, errReset) {
			sink(driver.Event{Type: driver.Lost, Err: err})
		}
		return err
	})
}

func (s linkedStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	e, err := write(ctx, s.link, "Swap", func(ctx context.Context) (driver.Entry, error) {
		s.ensemble.mu.Lock() // excludes CreateEntry
		defer s.ensemble.mu.Unlock()
		return s.ensemble.store.Swap(ctx, old, value)
	})
	return s.ensemble.present(e), err
}

// Extend compares the entry's version, so it needs no sequence. Like the drivers, it sometimes takes two round trips.
func (s linkedStore) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, _ uint64) error {
	s.link.ran("Extend")
	x := extension{value, ttl, s.link.clock.now()}
	if e.Version%2 == 0 {
		if _, err := s.find(ctx, e.Queue, e.ID); err != nil {
			return err
		}
	}
	return exec(ctx, s.link, "Extend", func(context.Context) error {
		return s.ensemble.ifUnchanged(e, func(current driver.Entry) error { return s.ensemble.extend(current, x) })
	})
}

func (s linkedStore) find(ctx context.Context, q driver.Queue, id string) (driver.Entry, error) {
	return read(ctx, s.link, func(context.Context) (found driver.Entry, err error) {
		err = s.ensemble.withCurrent(driver.Entry{Queue: q, ID: id}, func(current driver.Entry) error {
			found = s.ensemble.present(current)
			return nil
		})
		return found, err
	})
}

func (s linkedStore) Remove(ctx context.Context, e driver.Entry) error {
	return exec(ctx, s.link, "Remove", func(context.Context) error { return s.ensemble.withCurrent(e, s.ensemble.remove) })
}
