package txstore

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// writeOf returns the write that replaces old with value.
func (s *Store) writeOf(old driver.Entry, value []byte) Write {
	return Write{Register: old.Queue, Old: old.Revision, Value: value, Quiet: s.quiet(old.Queue, false)}
}

// hint returns the hint that announces w.
func (w Write) hint() Hint {
	if w.Old == 0 {
		return Added
	}
	return Removed + Hint(registerID(w.Old))
}

// written returns the register's entry after w was applied at the given revision and time.
func (w Write) written(revision uint64, at time.Time) driver.Entry {
	if w.Value == nil {
		return driver.Entry{Queue: w.Register, Revision: revision, Version: revision}
	}
	return Row{Key: Key{Queue: w.Register}, Version: revision, Value: w.Value, Created: at}.entry()
}

// Swap implements driver.Store.
func (s *Store) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	return s.SwapExpiring(ctx, old, value, 0)
}

var _ driver.Expirer = (*Store)(nil)

// Expires implements driver.Expirer. A backend that honors Write.TTL has this method on its Leaser.
func (s *Store) Expires(space string) bool {
	e, ok := s.backend.Leaser.(interface{ Expires(space string) bool })
	return ok && e.Expires(space)
}

// SwapExpiring implements driver.Expirer.
func (s *Store) SwapExpiring(ctx context.Context, old driver.Entry, value []byte, ttl time.Duration) (driver.Entry, error) {
	w := s.writeOf(old, value)
	w.TTL = ttl
	var result Position
	send := func(until time.Time) (err error) {
		request := w
		request.Until = until
		result, err = s.call(ctx, Call{Op: OpSwap, Write: &request})
		return err
	}
	var err error
	if w.Old == 0 && value != nil {
		err = s.create(ctx, w, send)
	} else {
		err = send(time.Time{})
	}
	row := result.Own
	switch {
	case errors.Is(err, driver.ErrConflict):
		row.Queue = old.Queue
		return row.entry(), err
	case err != nil:
		return driver.Entry{}, err
	}
	s.wrote(w.Register, w.hint(), w.Quiet)
	return w.written(row.Version, row.Created), nil
}

// DeleteBatch implements driver.BatchDeleter.
func (s *Store) DeleteBatch(ctx context.Context, old []driver.Entry) (deleted []bool, err error) {
	writes := make([]Write, len(old))
	for i, e := range old {
		writes[i] = s.writeOf(e, nil)
	}
	if err := s.send(ctx, func(ctx context.Context) (err error) {
		deleted, err = s.ops.Delete(ctx, writes)
		return err
	}); err != nil {
		return make([]bool, len(old)), err
	}
	for i, w := range writes {
		if deleted[i] {
			s.wrote(w.Register, w.hint(), w.Quiet)
		}
	}
	return deleted, nil
}

// get returns a register's entry, which has only Queue set if the register is empty.
func (s *Store) get(ctx context.Context, register driver.Queue) (driver.Entry, error) {
	var row Row
	err := s.repeat(ctx, func() error {
		result, err := s.call(ctx, Call{Op: OpGet, Key: Key{Queue: register}})
		row = result.Own
		return err
	})
	row.Queue = register
	return row.entry(), err
}

// Count implements driver.Counter.
func (s *Store) Count(ctx context.Context, scope driver.Scope, limit int) (n int, err error) {
	err = s.resend(ctx, func(ctx context.Context) (err error) {
		n, err = s.ops.Count(ctx, scope, limit)
		return err
	})
	return n, err
}
