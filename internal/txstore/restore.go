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
// that was already running, that is an outage. A schema that stays missing with no sign of a restore is a configuration error.

const (
	// maxRestore is how long a restore counts as an outage. After that, it has probably failed.
	maxRestore = 10 * time.Minute
	// restoreGap is the time without a failure after which a restore is considered complete.
	restoreGap = time.Minute
	// restoreGrace is how long a restore may show no sign: before it recreates what it has dropped, and before the grants.
	restoreGrace = 15 * time.Second
	// stepGap separates the failures of two steps of a restore, such as the tables that a MySQL dump replaces one at a time.
	// It exceeds the delay between retries.
	stepGap = 5 * time.Second
	// tableCheckTimeout limits a call of Backend.LacksTable, which blocks while a restore has locked a table.
	tableCheckTimeout = time.Second
)

// A restoreTracker recognizes the errors that a restore causes.
type restoreTracker struct {
	restoring  func(context.Context) bool // Backend.Restoring
	lacksTable func(context.Context) bool // Backend.LacksTable
	warn       func(context.Context, error)
	worked     atomic.Bool // a request has succeeded, and the schema has not been dropped permanently since
	broken     atomic.Bool // an object was missing, and the tables have not been complete since

	mu          sync.Mutex
	first, last time.Time // the failures of the latest restore
	progress    time.Time // its latest sign or step
}

// convert makes the result of a request temporary if a restore may have caused it.
func (r *restoreTracker) convert(ctx context.Context, err error) error {
	denied := errors.Is(err, driver.ErrDenied)
	if !denied && !errors.Is(err, recipes.ErrNoStore) {
		if r.recovered(ctx) && err == nil && !r.worked.Load() {
			r.reset()
		}
		return err
	}
	if r.restoring == nil || !r.worked.Load() {
		return err
	}
	started, ongoing := r.record(!denied, r.restoring(ctx))
	if started { // callers may retry silently
		r.warn(ctx, restoreError{})
	}
	if ongoing {
		return restoreError{}
	}
	if !denied {
		r.worked.Store(false)
	}
	return err
}

// reset records that the schema works. The next failure then starts a new restore, however recent the last one was.
func (r *restoreTracker) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = time.Time{}
	r.worked.Store(true)
}

// recovered reports whether the tables are complete, after a request that found nothing missing. That request alone proves
// nothing, because it may have used other tables.
func (r *restoreTracker) recovered(ctx context.Context) bool {
	if !r.broken.Load() {
		return true
	}
	if ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(ctx, tableCheckTimeout)
		defer cancel()
		if r.lacksTable(ctx) {
			return false
		}
	}
	r.broken.Store(false) // also after a timeout, which suggests that a table is being loaded
	return true
}

// record records a failure, whether a missing object caused it, and whether the backend shows a sign of a restore.
func (r *restoreTracker) record(missing, sign bool) (started, ongoing bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if missing || sign {
		// A gap between failures shows no progress by itself: the client may just have been idle.
		advanced := !r.broken.Swap(true) || sign
		if started = advanced && now.Sub(r.last) > restoreGap; started {
			r.first = now
		}
		if sign || advanced && now.Sub(r.last) > stepGap {
			r.progress = now
		}
		r.last = now
	}
	return started, now.Sub(r.progress) < restoreGrace && now.Sub(r.first) <= maxRestore
}

// A restoreError matches recipes.ErrNoStore, but no error that would keep a caller from retrying.
type restoreError struct{}

func (restoreError) Error() string {
	return `a part of the schema for recipes has disappeared: unless a restore is in progress, run the SQL that "lockctl schema" prints`
}

func (restoreError) Unwrap() error { return recipes.ErrNoStore }
