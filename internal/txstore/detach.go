package txstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A detached hold is a session with one entry, which any client can renew with a long TTL.

var (
	_ driver.Detacher = (*Store)(nil)
	_ detach.Keeper   = (*Store)(nil)
	_ detach.Admitter = (*Store)(nil)
)

// Detach implements driver.Detacher.
func (s *Store) Detach(id string) {
	if sess := s.openSession(id); sess != nil {
		sess.detached.Store(true)
	}
}

// Extend implements driver.Detacher. It takes two requests, and the process can die between them.
func (s *Store) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, sequence uint64) error {
	// An entry that lasts for ttl must be recognizable as a detached hold, or a retry would wait behind it.
	if s.openSession(e.Session) != nil || detach.IsWaiter(e.Value) {
		if check := s.backend.CheckTTL; check != nil { // a refusal must not leave an entry that looks detached
			if err := check(ctx, ttl); err != nil {
				return err
			}
		}
		if err := s.replaceValue(ctx, e, value, sequence); err != nil {
			return err
		}
		return s.renewEntry(ctx, e, ttl)
	}
	if err := s.renewEntry(ctx, e, ttl); err != nil {
		return err
	}
	if err := s.replaceValue(ctx, e, value, sequence); !errors.Is(err, driver.ErrRefused) {
		return err
	}
	return nil // an ordinary hold would survive a full store too
}

func (s *Store) renewEntry(ctx context.Context, e driver.Entry, ttl time.Duration) error {
	var renewal Renewal
	err := s.send(ctx, func(ctx context.Context) (err error) {
		renewal, err = s.ops.Renew(ctx, e.Session, ttl)
		return err
	})
	if err != nil {
		return goneIfOver(err)
	}
	if slices.ContainsFunc(renewal.Lost, func(row Row) bool { return row.ID == e.ID }) {
		return s.removeIfBroken(ctx, e)
	}
	return nil
}

func (s *Store) replaceValue(ctx context.Context, e driver.Entry, value []byte, sequence uint64) error {
	err := s.send(ctx, func(ctx context.Context) error {
		_, err := s.ops.Update(ctx, e.Session, keyOf(e), sequence, value)
		return err
	})
	if err == nil {
		s.wrote(e.Queue, Updated+Hint(e.ID), false)
	}
	return goneIfOver(err)
}

var errLeaseBlocked = errors.New("another transaction has locked the lock's row")

// removeIfBroken returns the error for a hold whose lease was not extended: driver.ErrGone if a lease client has broken the
// lock, and otherwise one that the caller retries.
func (s *Store) removeIfBroken(ctx context.Context, e driver.Entry) error {
	var position Position
	switch err := s.send(ctx, func(ctx context.Context) (err error) {
		position, err = s.ops.Locate(ctx, e.Session, keyOf(e))
		return err
	}); {
	case err != nil:
		return goneIfOver(err)
	case position.Lease == position.Own.Lease:
		return errLeaseBlocked
	}
	return cmp.Or(s.Remove(ctx, e), driver.ErrGone)
}

// KeepWaiter implements detach.Keeper. Unlike a hold, a waiter can lose its lease, because JoinWaiter joins it again.
func (s *Store) KeepWaiter(ctx context.Context, e driver.Entry) error {
	var renewal Renewal
	err := s.resend(ctx, func(ctx context.Context) (err error) {
		renewal, err = s.ops.Renew(ctx, e.Session, detach.WaiterTTL)
		return err
	})
	if err != nil {
		return goneIfOver(err)
	}
	s.reapAsync(renewal.Expired)
	if !slices.ContainsFunc(renewal.Entries, func(key Key) bool { return key.ID == e.ID }) {
		return driver.ErrGone
	}
	return nil
}

// JoinWaiter implements detach.Admitter.
func (s *Store) JoinWaiter(ctx context.Context, e driver.Entry) (driver.Entry, error) {
	joined, _, err := s.join(ctx, e.Session, e)
	return joined, goneIfOver(err)
}

// Remove implements driver.Detacher.
func (s *Store) Remove(ctx context.Context, e driver.Entry) error {
	if err := s.send(ctx, func(ctx context.Context) error { return s.ops.Leave(ctx, e.Session, keyOf(e)) }); err != nil {
		return goneIfOver(err)
	}
	s.wrote(e.Queue, Removed+Hint(e.ID), false)
	_, _ = s.endSession(ctx, e.Session, false) // an empty session blocks nobody, and expires
	return nil
}

func goneIfOver(err error) error {
	if errors.Is(err, driver.ErrSessionOver) {
		return driver.ErrGone
	}
	return err
}
