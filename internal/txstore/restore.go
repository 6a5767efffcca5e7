package txstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Restoring a dump in place drops the schema, and then recreates its tables, rows, keys and grants one by one. For a client
// that was already running, that is an outage, not a configuration error.

const (
	// maxRestore is how long a missing schema counts as an outage. After that, it was probably dropped for good.
	maxRestore = 10 * time.Minute
	// restoreGap is the time without a failure after which a restore is considered complete.
	restoreGap = time.Minute
)

// A restoreTracker recognizes the errors that a restore causes. The zero value is ready to use.
type restoreTracker struct {
	worked atomic.Bool // a request has succeeded

	mu          sync.Mutex
	first, last time.Time // the failures of the latest restore
}

// convert makes the result of a request temporary if a restore may have caused it. restoring is Backend.Restoring.
func (r *restoreTracker) convert(ctx context.Context, err error, restoring func(context.Context) bool) error {
	switch {
	case restoring == nil:
		return err
	case err == nil:
		r.worked.Store(true)
		return nil
	case !r.worked.Load():
		return err
	case errors.Is(err, driver.ErrDenied):
		if !restoring(ctx) {
			return err
		}
	case !errors.Is(err, recipes.ErrNoStore):
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.last) > restoreGap {
		r.first = time.Now()
	}
	if r.last = time.Now(); r.last.Sub(r.first) > maxRestore {
		return err
	}
	return restoreError{}
}

// A restoreError matches recipes.ErrNoStore, but no error that would keep a caller from retrying.
type restoreError struct{}

func (restoreError) Error() string {
	return `a part of the schema for recipes has disappeared: unless a restore is in progress, run the SQL that "lockctl schema" prints`
}

func (restoreError) Unwrap() error { return recipes.ErrNoStore }
