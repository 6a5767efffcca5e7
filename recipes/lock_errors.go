package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// This file builds the errors of a caller that does not get a lock.

// confirmLoss asks the store whether the entry was lost and why. A listing that lacks the entry cannot distinguish
// a break from an expired session. lost is nil if the entry still exists or the store did not reply. In the latter
// case, known is false.
func (qe *queueEntry) confirmLoss(ctx context.Context) (known bool, lost error) {
	_, err := qe.session.queues.Ahead(ctx, qe.snapshot())
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, driver.ErrGone):
		return true, qe.lock.lostError(LostBroken, nil)
	case errors.Is(err, driver.ErrSessionOver):
		qe.session.terminate(&LostError{Reason: LostSession, Err: err})
		return true, qe.lock.annotate(qe.session.lossError(qe.lock.name))
	}
	return false, nil
}

// leaveAfterReadError leaves the queue and returns the error for a caller that failed to read its position.
func (qe *queueEntry) leaveAfterReadError(ctx context.Context, err error) error {
	defer qe.leave()
	if errors.Is(err, driver.ErrGone) { // a listing does not show why the entry is gone
		if _, lost := qe.confirmLoss(ctx); lost != nil {
			return lost
		}
		err = errors.New("cannot determine the position in the wait queue")
	}
	return fmt.Errorf("%s: %w", qe.lock.describe(), mapError(err))
}

// heldError returns a *HeldError that names the predecessor, or else the holder of the plain lease.
func (qe *queueEntry) heldError(cause error) error {
	err := newHeldError(qe.lock.name, cmp.Or(qe.predecessor, qe.leaseHolder), cause)
	err.Freeze = qe.lock.knownFreeze(true)
	return qe.lock.annotate(err)
}

// newHeldError returns the error for a caller that is blocked by the given entry, which is nil if unknown.
func newHeldError(name string, blocker *driver.Entry, cause error) *HeldError {
	err := &HeldError{Name: name, Err: cause}
	if blocker != nil {
		meta, ok := decodeMeta(blocker.Value)
		if ok {
			err.Holder, err.Since, err.Expires = meta.Owner, meta.Since, meta.Expires.UTC().Truncate(time.Second)
		}
		// An entry with neither a revision nor a session was never read, so its format is unknown.
		err.foreign = !ok && (blocker.Revision != 0 || blocker.Session != "")
	}
	return err
}
