package hookstore

import (
	"context"
	"errors"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A recorderSession is a session that implements batch.Recorder. Hooks see its requests as Enter and Swap.
type recorderSession struct{ session }

var _ batch.Recorder = recorderSession{}

func (s recorderSession) EnterAndCheck(
	ctx context.Context, q driver.Queue, value []byte, registers []driver.Queue,
) (own driver.Entry, ahead *driver.Entry, empty []bool, err error) {
	own, err = call(ctx, &s.store.Hooks, "Enter", q.Space, func() (own driver.Entry, err error) {
		if own, ahead, err = s.memorySession.Enter(ctx, q, value); err != nil || ahead != nil {
			return own, err
		}
		for _, r := range registers {
			entries, err := s.store.memoryStore.List(ctx, driver.Scope{Space: r.Space, Name: r.Name})
			empty = append(empty, err == nil && len(entries) == 0)
		}
		return own, nil
	})
	return own, ahead, empty, err
}

func (s recorderSession) CreateAndLeave(ctx context.Context, register driver.Queue, value []byte, own driver.Entry) error {
	return s.store.do(ctx, "Swap", register.Space, func() error {
		_, err := s.store.memoryStore.Swap(ctx, driver.Entry{Queue: register}, value)
		if errors.Is(err, driver.ErrConflict) {
			return batch.ErrDeclined
		}
		if err == nil {
			_ = s.memorySession.Leave(ctx, own) // like etcd, it writes the value even if the entry is gone
		}
		return err
	})
}
