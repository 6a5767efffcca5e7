package recipes

import (
	"context"
	"time"
)

// A retryCause remembers why an operation is being retried. The attempt that the context interrupts reports only a
// timeout or a cancellation, which would hide a cause such as a read-only server.
type retryCause struct{ last error }

// explain returns the result of an attempt. If ctx has interrupted the attempt, the error has the message of the
// previous failure. It always matches the same errors as err.
func (r *retryCause) explain(ctx context.Context, err error) error {
	if err == nil || isPermanent(err) {
		return err
	}
	// A connection's deadline can fire just before the context's timer.
	if deadline, ok := ctx.Deadline(); ctx.Err() == nil && (!ok || time.Now().Before(deadline)) {
		r.last = err
		return err
	}
	if r.last == nil {
		return err
	}
	return &interruptedError{cause: r.last, err: err}
}

// An interruptedError wraps err, but has the message of cause.
type interruptedError struct{ cause, err error }

func (e *interruptedError) Error() string { return e.cause.Error() }
func (e *interruptedError) Unwrap() error { return e.err }
