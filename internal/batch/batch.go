// Package batch lets one commit carry many operations. It has the capability that the etcd and ZooKeeper drivers offer to
// package recipes, and the [Combiner] that collects concurrent calls for them and for the database drivers.
//
// A server limits the size of a request, so each method handles a prefix of its members. The caller passes the rest to the next
// call.
package batch

import (
	"context"
	"errors"

	"github.com/lockctl/lockctl/recipes/driver"
)

// ErrDeclined means that a member of a batch was not applied and never will be. The caller must send it alone.
var ErrDeclined = errors.New("the call cannot be combined with others")

// MaxEntries is the largest number of entries that the methods of a [Session] receive at once.
const MaxEntries = 60

// A Session is a driver.Session that can create or remove several entries in one commit. The entries belong to queues in
// driver.SpaceLock that Batches has accepted. A Session is neither a driver.LeaseJoiner nor a driver.FailoverDetector, so an entry
// without a predecessor has nothing else to wait for.
type Session interface {
	// Batches reports whether an entry of q should be part of a batch. It sends no request.
	Batches(q driver.Queue) bool

	// CountEmpty returns how many of the first queues are empty. The result may be outdated or too low.
	CountEmpty(ctx context.Context, queues []driver.Queue) (int, error)

	// EnterBatch is like Enter for the Queue and the Value of each entry. The queues are distinct, because the new entries may
	// share a revision. It returns an outcome for each member of a prefix that is not empty. An error, which is that of Enter or
	// ErrDeclined, applies to all entries.
	EnterBatch(ctx context.Context, entries []driver.Entry) ([]Entered, error)

	// LeaveBatch is like EnterBatch, but removes entries of this session. An outcome is the result of Leave, or ErrDeclined.
	LeaveBatch(ctx context.Context, own []driver.Entry) ([]error, error)
}

// An Entered completes one member of EnterBatch, and returns the results of Enter or ErrDeclined. It must be called exactly once.
// It sends any requests that only this member needs, so that they don't delay the others.
type Entered func(ctx context.Context) (own driver.Entry, ahead *driver.Entry, err error)

// Failed returns the outcome of a member that has no entry.
func Failed(err error) Entered {
	return func(context.Context) (driver.Entry, *driver.Entry, error) { return driver.Entry{}, nil, err }
}

// Fit returns the longest prefix of members whose sizes add up to at most limit, but at least one member, and its size.
func Fit[T any](members []T, limit int, size func(T) int) (prefix []T, total int) {
	for i, m := range members {
		n := size(m)
		if total+n > limit && i > 0 {
			return members[:i], total
		}
		total += n
	}
	return members, total
}
