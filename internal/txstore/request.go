package txstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// errNoReply replaces the error of a request that timed out, because a context error would blame the caller's context.
var errNoReply = errors.New("no reply")

// send makes one request, once a connection is available.
func (s *Store) send(ctx context.Context, request func(context.Context) error) error {
	return s.sendWithin(ctx, s.timeout, request)
}

func (s *Store) sendWithin(ctx context.Context, timeout time.Duration, request func(context.Context) error) error {
	if err := s.slots.acquire(ctx); err != nil {
		return s.explain(err)
	}
	defer s.slots.release()
	lenient, stop := retry.WithGrace(ctx, s.backend.CancelGrace)
	defer stop()
	attempt, cancel := context.WithTimeout(lenient, timeout)
	defer cancel()
	err := s.restore.convert(attempt, request(attempt))
	if s.backend.CancelGrace > 0 && errors.Is(err, context.Canceled) {
		err = cmp.Or(ctx.Err(), err) // the grace period ends with a cancellation, even if ctx timed out
	}
	switch deadline, ok := ctx.Deadline(); {
	case errors.Is(err, driver.ErrRefused): // keep only the text, because a later timeout has an unknown outcome
		s.lastFailure.Store(&failure{errors.New(err.Error()), time.Now()})
		return err
	case err == nil, isFinal(err), errors.Is(err, context.Canceled):
		return err
	case !errors.Is(err, context.DeadlineExceeded):
		s.lastFailure.Store(&failure{err, time.Now()})
		return err
	case ctx.Err() != nil, ok && !time.Now().Before(deadline):
		return s.explain(err)
	}
	return fmt.Errorf("%w from %s within %v", errNoReply, s.Engine(), timeout)
}

// A failure is the error of a request that callers retry.
type failure struct {
	err error
	at  time.Time
}

// explain adds a recent failure to the error of a caller's context. A caller that retries a rejected write usually runs out
// of time in some other request, and would not report the cause.
func (s *Store) explain(err error) error {
	if last := s.lastFailure.Load(); last != nil && time.Since(last.at) < 2*retry.DefaultMax && errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: %w", last.err, context.DeadlineExceeded)
	}
	return err
}

// resend is like send, for a request that is safe to repeat. It retries for about as long as one request may take, so
// that a broken connection goes unnoticed but an outage does not.
func (s *Store) resend(ctx context.Context, request func(context.Context) error) error {
	return s.resendWithin(ctx, s.timeout, request)
}

func (s *Store) resendWithin(ctx context.Context, timeout time.Duration, request func(context.Context) error) error {
	return s.repeat(ctx, func() error { return s.sendWithin(ctx, timeout, request) })
}

// repeat implements the retries of resend.
func (s *Store) repeat(ctx context.Context, attempt func() error) error {
	start := time.Now()
	for backoff := (retry.Backoff{}); ; {
		err := attempt()
		if err == nil || isFinal(err) || time.Since(start) > s.timeout {
			return err
		}
		if retry.Sleep(ctx, backoff.Next()) != nil {
			if errors.Is(err, ctx.Err()) {
				return err
			}
			return errdetail.Errorf(recipes.ErrUnavailable, "%w: %w", err, ctx.Err())
		}
	}
}

// isPermanent reports whether err means that the backend rejects requests until an operator intervenes.
func isPermanent(err error) bool {
	return errors.Is(err, driver.ErrDenied) || errors.Is(err, driver.ErrRefused) || errors.Is(err, driver.ErrClosed) ||
		errors.Is(err, recipes.ErrInvalid)
}

// isAnswer reports whether err is the result of a request that the backend has executed.
func isAnswer(err error) bool {
	for _, answer := range []error{
		driver.ErrSessionOver, driver.ErrGone, driver.ErrConflict, driver.ErrOccupied, driver.ErrTaken, ErrCursorExpired,
		ErrDuplicate, ErrDeclined, ErrExpired, dispatch.ErrUnsupported,
	} {
		if errors.Is(err, answer) {
			return true
		}
	}
	return false
}

// isFinal reports whether repeating a request that failed with err is pointless.
func isFinal(err error) bool { return isAnswer(err) || isPermanent(err) }

// quiet reports whether a write to q should send no hint. adding means that it only adds an entry.
func (s *Store) quiet(q driver.Queue, adding bool) bool {
	return !hinted(q.Space) || (adding || throttled(q.Space)) && s.throttle.exceeded(Topic(q.Name))
}

// wrote is called after each confirmed write. It passes the hint to this process's subscribers, who would otherwise have
// to poll or wait for the Notifier.
func (s *Store) wrote(q driver.Queue, hint Hint, quiet bool) { s.wroteMany(q, 1, hint, quiet) }

// wroteMany is like wrote, for a request that made n changes on the topic of q.
func (s *Store) wroteMany(q driver.Queue, n int, hint Hint, quiet bool) {
	if hinted(q.Space) {
		topic := Topic(q.Name)
		if !quiet {
			s.throttle.count(topic)
		}
		s.hub.deliver(topic, hint)
	}
	s.pruneOccasionally(n)
}

// leaser returns the backend's Leaser, with its requests subject to the same limit as the Store's.
func (s *Store) leaser() driver.Leaser {
	limited := limitedLeaser{s.backend.Leaser, s}
	if watcher, ok := s.backend.Leaser.(driver.ReleaseWatcher); ok {
		return struct {
			limitedLeaser
			driver.ReleaseWatcher
		}{limited, watcher}
	}
	return limited
}

type limitedLeaser struct {
	driver.Leaser
	store *Store
}

func (l limitedLeaser) List(ctx context.Context, scope driver.Scope) (leases []driver.Lease, err error) {
	err = l.store.sendWithin(ctx, maxReadTimeout, func(ctx context.Context) (err error) {
		leases, err = l.Leaser.List(ctx, scope)
		return err
	})
	return leases, err
}

func (l limitedLeaser) Release(ctx context.Context, lease driver.Lease) error {
	return l.store.send(ctx, func(ctx context.Context) error { return l.Leaser.Release(ctx, lease) })
}

func (l limitedLeaser) Reassign(ctx context.Context, lease driver.Lease, id string) error {
	return l.store.send(ctx, func(ctx context.Context) error { return l.Leaser.Reassign(ctx, lease, id) })
}
