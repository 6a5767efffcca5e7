package sim

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// memoryStore lists the interfaces of package memory's store that the simulation uses.
type memoryStore interface {
	driver.Store
	driver.AdaptiveStore
	driver.BatchDeleter
	driver.Detacher
}

// A linkedStore sends a store's requests over a link. It hides a fault only where package driver requires that.
type linkedStore struct {
	memoryStore
	link *link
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

func (s linkedStore) Connect(ctx context.Context) (driver.Session, error) {
	ttl, _ := s.TTLRange()
	return s.ConnectFor(ctx, ttl)
}

func (s linkedStore) ConnectFor(ctx context.Context, ttl time.Duration) (driver.Session, error) {
	session, err := write(ctx, s.link, "Connect", func(ctx context.Context) (driver.Session, error) { return s.memoryStore.ConnectFor(ctx, ttl) })
	if err != nil {
		return nil, err
	}
	return newLinkedSession(session.(memorySession), s.link), nil
}

func (s linkedStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	return read(ctx, s.link, func(ctx context.Context) ([]driver.Entry, error) { return s.memoryStore.List(ctx, scope) })
}

func (s linkedStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	return reconnecting(ctx, func() error {
		err := s.link.stream(ctx, func(ctx context.Context, receive func() bool) error {
			ctx, skip := context.WithCancelCause(ctx)
			defer skip(nil)
			err := s.memoryStore.Watch(ctx, scope, func(e driver.Event) {
				if sent := time.Now(); !receive() || time.Since(sent) > s.link.run.ttl/8 {
					skip(errReset) // as on ZooKeeper, a watcher that has fallen behind sees only the latest state
				} else if ctx.Err() == nil {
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
	return write(ctx, s.link, "Swap", func(ctx context.Context) (driver.Entry, error) { return s.memoryStore.Swap(ctx, old, value) })
}

func (s linkedStore) DeleteBatch(ctx context.Context, old []driver.Entry) ([]bool, error) {
	deleted, err := write(ctx, s.link, "DeleteBatch", func(ctx context.Context) ([]bool, error) { return s.memoryStore.DeleteBatch(ctx, old) })
	if err != nil {
		return make([]bool, len(old)), err
	}
	return deleted, nil
}

func (s linkedStore) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, sequence uint64) error {
	return exec(ctx, s.link, "Extend", func(ctx context.Context) error { return s.memoryStore.Extend(ctx, e, value, ttl, sequence) })
}

func (s linkedStore) Remove(ctx context.Context, e driver.Entry) error {
	return exec(ctx, s.link, "Remove", func(ctx context.Context) error { return s.memoryStore.Remove(ctx, e) })
}

// A linkedStopwatch is a linkedStore that measures time as etcd does.
type linkedStopwatch struct {
	linkedStore
	stopwatch driver.Stopwatch
}

func (s linkedStopwatch) ReadStopwatch(ctx context.Context) (driver.Reading, error) {
	return read(ctx, s.link, s.stopwatch.ReadStopwatch)
}
