package sqlite

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// A source provides connections to the file that is currently at a path.
type source interface {
	// use calls request with the table and the file's suffix for lease IDs. ttl is the TTL of the lease that the
	// request writes. If the file is missing, use creates it if create is true, and otherwise returns errNoFile.
	use(ctx context.Context, ttl time.Duration, create bool, request func(table *sqldb.Store, suffix string) error) error
	driver.Pooled
	Close() error
}

// A store is a driver.Leaser whose leases end when their file is deleted or replaced.
type store struct{ source }

// Engine implements driver.Leaser.
func (store) Engine() string { return engine }

// VariableTTL implements driver.VariableTTL.
func (store) VariableTTL() bool { return true }

// DetachesLeases implements driver.LeaseDetacher.
func (store) DetachesLeases() bool { return true }

// Acquire implements driver.Leaser.
func (s store) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (got driver.Lease, err error) {
	err = s.use(ctx, ttl, true, func(table *sqldb.Store, suffix string) error {
		want.ID += suffix
		got, err = table.Acquire(ctx, want, ttl)
		return err
	})
	return got, err
}

// Renew implements driver.Leaser.
func (s store) Renew(ctx context.Context, l driver.Lease, ttl time.Duration) error {
	err := s.use(ctx, ttl, false, func(table *sqldb.Store, suffix string) error {
		if !acquiredIn(l, suffix) {
			return errReplaced // even if the row survived, another process may have held the lock since
		}
		return table.Renew(ctx, l, ttl)
	})
	if fileIsGone(err) { // ErrSessionOver makes the hold's error include the text
		return &reach.Error{Text: errReplaced.Error(), Kind: driver.ErrSessionOver, Cause: errors.Join(driver.ErrGone, errReplaced)}
	}
	return err
}

// Release implements driver.Leaser.
func (s store) Release(ctx context.Context, l driver.Lease) error {
	err := s.use(ctx, 0, false, func(table *sqldb.Store, suffix string) error {
		err := table.Release(ctx, l)
		if _, complete := identityOf(l.ID); complete || suffix == "" || !errors.Is(err, driver.ErrGone) {
			return err
		}
		l.ID += suffix // the caller never saw the result of Acquire
		return table.Release(ctx, l)
	})
	if fileIsGone(err) {
		return driver.ErrGone
	}
	return err
}

// Reassign implements driver.Leaser.
func (s store) Reassign(ctx context.Context, l driver.Lease, id string) error {
	err := s.use(ctx, 0, false, func(table *sqldb.Store, _ string) error { return table.Reassign(ctx, l, id) })
	if fileIsGone(err) {
		return driver.ErrGone
	}
	return err
}

// List implements driver.Leaser.
func (s store) List(ctx context.Context, scope driver.Scope) (leases []driver.Lease, err error) {
	err = s.use(ctx, 0, false, func(table *sqldb.Store, _ string) error {
		leases, err = table.List(ctx, scope)
		return err
	})
	if errors.Is(err, errNoFile) {
		return nil, nil // the next Acquire creates it
	}
	return leases, err
}

// Prune implements driver.Pruner.
func (s store) Prune(ctx context.Context, request driver.PruneRequest) (pruned driver.Pruned, err error) {
	err = s.use(ctx, 0, false, func(table *sqldb.Store, _ string) error {
		pruned, err = table.Prune(ctx, request)
		return err
	})
	if errors.Is(err, errNoFile) {
		return pruned, nil
	}
	return pruned, err
}

func fileIsGone(err error) bool { return errors.Is(err, errReplaced) || errors.Is(err, errNoFile) }
