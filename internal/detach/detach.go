// Package detach has the parts of detached holds that are not public API: optional driver capabilities that save requests,
// and what the CLI and the console exchange with package recipes through a context.
package detach

import (
	"context"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Finder is a [driver.Detacher] that can address an entry by its ID. Its Extend also accepts an entry that FindEntry or
// EnterDetachable returned.
type Finder interface {
	// FindEntry is a linearizable read of one entry. It returns [driver.ErrGone] if there is none. If ttl is positive, the
	// caller intends to call Extend with it, and the driver may start that extension.
	FindEntry(ctx context.Context, q driver.Queue, id string, ttl time.Duration) (driver.Entry, error)

	// RemoveIdle is like Remove, for a detachable entry of which only Queue and ID must be set. It compares Revision and Version
	// unless they are 0. It returns [driver.ErrGone] if no entry has that ID and Revision.
	//
	// It returns [driver.ErrConflict], and removes nothing, if the Version differs or the inbox of the entry's session is not
	// empty, and may do so for other reasons. Once a client has entered that inbox and then extended the entry, not even a late
	// copy of the request removes it.
	RemoveIdle(ctx context.Context, e driver.Entry) error
}

// A Creator is a [Finder] that can add a detached entry to an empty queue without a session.
type Creator interface {
	// CreateEntry has the effect of EnterDetachable and Extend, at most once. It returns [driver.ErrOccupied] if it has created
	// nothing, for example because the queue is not empty or a condition has failed.
	//
	// It retries until the outcome is known or ctx is done. If the entry may exist, the error comes with its Queue and ID.
	CreateEntry(ctx context.Context, r Creation) (driver.Entry, error)
}

// A Creation holds the arguments of CreateEntry.
type Creation struct {
	Queue driver.Queue
	Mark  string // see driver.DetachableMark
	Value []byte
	TTL   time.Duration

	// The remaining fields are conditions. Each is ignored if its Queue is zero.

	// Guards are registers that must be unchanged, in the form that Swap takes.
	Guards []driver.Entry
	// Vacant is another queue that must be empty.
	Vacant driver.Queue
	// Quiet is a register that the caller has not read, and that must not be written after the local time QuietFrom. A somewhat
	// earlier write may also count. If that time has passed, CreateEntry returns [ErrLate].
	Quiet     driver.Queue
	QuietFrom time.Time
}

// ErrLate means that CreateEntry has sent no request; see [Creation]. It matches [driver.ErrOccupied].
var ErrLate = fmt.Errorf("%w: the creation needs a guard", driver.ErrOccupied)

type sentKey struct{}

// WithSent returns a context for one call of AcquireDetached. If the call succeeds, it sets *sent to the time from which the
// hold's duration counts. Unlike the hold's expiry, that has a monotonic clock reading.
func WithSent(ctx context.Context, sent *time.Time) context.Context {
	return context.WithValue(ctx, sentKey{}, sent)
}

// ReportSent sets the time that [WithSent] has asked for, if any.
func ReportSent(ctx context.Context, at time.Time) {
	if sent, ok := ctx.Value(sentKey{}).(*time.Time); ok {
		*sent = at
	}
}
