package recipes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Sentinel errors, for use with [errors.Is]. When more detail is available, [errors.As] can extract a
// [*HeldError], [*LostError] or [*InvalidError].
var (
	// ErrHeld means that another owner holds the lock: either TryLock found it held, or the context was done
	// while Lock was waiting. The error is a *HeldError.
	ErrHeld = errors.New("held by another owner")

	// ErrFrozen means that a freeze blocked the caller; see [Client.Freeze]. The error is a *HeldError, so it also
	// matches ErrHeld.
	ErrFrozen = errors.New("frozen")

	// ErrSuperseded means that a newer build is waiting for the lock or has acquired it; see MutexOptions.Build. The
	// error is a [*SupersededError]. It does not match ErrHeld, because the caller should not retry.
	ErrSuperseded = errors.New("superseded by a newer build")

	// ErrLost means that a hold or a queue entry ended without being released. The error is a *LostError.
	ErrLost = errors.New("lost")

	// ErrUnavailable means that the backend was unreachable, did not reply, or rejected the request for a
	// temporary reason, such as being out of space.
	ErrUnavailable = errors.New("backend unavailable")

	// ErrDenied means that the backend rejected the credentials, or that they lack a required permission.
	ErrDenied = errors.New("access denied")

	// ErrInvalid means that an argument or option is invalid. The error is an *InvalidError, which names the
	// field.
	ErrInvalid = errors.New("invalid input")

	// ErrConflict means that the request conflicts with the state in the backend. For example, the name is in
	// use by another kind of recipe, the stored limit differs, or a register is at another version.
	ErrConflict = errors.New("conflicts with stored state")

	// ErrDeadlock means that the call would block forever. Either the caller already holds the lock, because
	// the context passed to Lock is derived from the context of a hold of that lock, or the error is a
	// [*DeadlockError].
	ErrDeadlock = errors.New("deadlock: the caller already holds the lock")

	// ErrSessionFull means that the client's session has no room for another hold, wait, claim,
	// membership or shard. Nothing was stored, and existing holds are unaffected. No recipe retries
	// it: release something, or use more clients. A session has at most 200,000 entries, and far fewer
	// on ZooKeeper; see zk.Options.MaxSessionBytes.
	ErrSessionFull = driver.ErrSessionFull

	// ErrFull means that an object has reached its size limit, such as the number of items in a work queue or
	// of members in a group. Nothing was stored. The call can succeed once the object has shrunk.
	ErrFull = errors.New("size limit reached")

	// ErrNotNotified means that [Client.Break] cannot tell an entry's owner to stop, and has changed nothing. See
	// [Client.BreakNow].
	ErrNotNotified = errors.New("cannot notify the owner")

	// ErrClosed means that the client is closed.
	ErrClosed = errors.New("client closed")
)

// A HeldError identifies the owner that blocked an attempt to acquire a lock. It matches [ErrHeld], and also
// the context's error if the context ended the wait.
type HeldError struct {
	Name string
	// Holder is the owner that blocked the caller. If the context ended a wait in the wait queue, Holder is
	// the caller's immediate predecessor, which may be another waiter rather than the lock's holder. Use
	// [Client.Inspect] to find the actual holder.
	//
	// Holder is zero if another program wrote the entry in an unknown format, or if the backend did not
	// report the owner. etcd reports only the ID of the predecessor's entry if the wait queue has more than
	// 17 entries, or 8 or more if this client has just held the lock.
	Holder Owner
	// Since is when Holder joined the wait queue, by Holder's clock.
	Since time.Time
	// Expires is when Holder's detached hold expires. It is zero for any other hold; see [Entry.Expires].
	Expires time.Time
	// Err is the context's error. It is nil for TryLock.
	Err error
	// Freeze is the freeze that blocked the caller, or nil. The error then also matches [ErrFrozen].
	Freeze *Freeze

	foreign bool   // another program wrote the entry, in an unknown format
	detail  string // the start of a foreign entry's value, if known
	object  string // describes the recipe if it is not a lock; see lockable.object
}

// Error implements the error interface.
func (e *HeldError) Error() string {
	if e.Freeze != nil && e.Err != nil {
		return fmt.Sprintf("%s is %s: gave up waiting: %v", objectOrLock(e.object, e.Name), e.Freeze, e.Err)
	}
	if e.Freeze != nil {
		return fmt.Sprintf("%s is %s", objectOrLock(e.object, e.Name), e.Freeze)
	}
	if e.Err != nil && e.object != "" {
		return fmt.Sprintf("%s: gave up waiting for %s: %v", e.object, e.Who(), e.Err)
	}
	if e.Err != nil {
		return fmt.Sprintf("lock %q: gave up waiting for %s, which holds the lock or is ahead in the wait queue: %v", e.Name, e.Who(), e.Err)
	}
	if !e.Expires.IsZero() {
		return fmt.Sprintf("lock %q is held by %s until %s", e.Name, e.Who(), e.Expires.Format(time.RFC3339))
	}
	return fmt.Sprintf("%s is held by %s", objectOrLock(e.object, e.Name), e.Who())
}

// Who returns a human-readable description of Holder, such as "backup@db-1:4121". If the owner is unknown, it
// returns "another program" or "another owner". The text may come from another process; treat it as
// untrusted.
func (e *HeldError) Who() string {
	switch {
	case e.Holder != (Owner{}):
		return e.Holder.String()
	case e.foreign && e.detail != "":
		return foreignOwner + ": " + e.detail
	case e.foreign:
		return foreignOwner
	case e.Freeze != nil:
		return "a freeze"
	}
	return "another owner"
}

// foreignOwner is displayed as the owner of an entry that another program created.
const foreignOwner = "another program"

// Unwrap returns [ErrHeld], and [ErrFrozen] and the context's error if they apply, for [errors.Is].
func (e *HeldError) Unwrap() []error {
	errs := []error{ErrHeld}
	if e.Freeze != nil {
		errs = append(errs, ErrFrozen)
	}
	if e.Err != nil {
		errs = append(errs, e.Err)
	}
	return errs
}

// A Reason is the cause of a [LostError].
type Reason int

// The possible values of LostError.Reason.
const (
	// LostUnknown means that the entry no longer exists and the backend did not report why.
	LostUnknown Reason = iota
	// LostExpired means that no renewal succeeded before the local deadline. The session may or may not have
	// expired in the backend.
	LostExpired
	// LostSession means that the backend reported that the session has ended.
	LostSession
	// LostBroken means that the entry was removed while its session was still alive. If Client.Break removed
	// it, LostError.By and LostError.Why identify the caller and the reason.
	LostBroken
	// LostClosed means that the client was closed while the lock was held.
	LostClosed
	// LostMaxHold means that the hold reached MutexOptions.MaxHold.
	LostMaxHold
)

// String returns a human-readable description of the reason.
func (r Reason) String() string {
	switch r {
	case LostExpired:
		return "not renewed before the deadline"
	case LostSession:
		return "the backend ended the session"
	case LostBroken:
		return "the entry was removed by someone else"
	case LostClosed:
		return "the client was closed"
	case LostMaxHold:
		return "the maximum hold time was reached"
	default:
		return "the entry no longer exists"
	}
}

// A LostError reports why a hold or a queue entry was lost. It matches [ErrLost], and also [ErrClosed] if the
// client was closed.
type LostError struct {
	Name   string // the name of the lock, or "" if the error describes a whole session
	Reason Reason
	Err    error // the underlying error from the backend or the last renewal, or nil
	// By and Why are the caller of [Client.Break] and the reason it gave. They are empty if the lock was lost
	// in another way. Another process wrote them; treat them as untrusted.
	By  Owner
	Why string
	// Succeeded reports that the function that ran under this lock returned nil nevertheless, so repeating it would repeat
	// its work. Another holder may have overlapped with it. Only [Mutex.Do], its variants and election.Run set Succeeded.
	Succeeded bool

	object string // describes the recipe if it is not a lock; see lockable.object
	stopBy time.Time
}

// StopBy returns the time by which the work must have stopped, if e is the cause of a hold's context. The client does not
// give up the lock before then, unless Unlock or Close is called. That is at most an eighth of the TTL after the loss.
// StopBy returns the zero time if there is no such grace period, because another owner may already hold the lock.
func (e *LostError) StopBy() time.Time { return e.stopBy }

// withStopBy returns a copy of e with a grace period.
func (e *LostError) withStopBy(t time.Time) *LostError {
	timed := *e
	timed.stopBy = t
	return &timed
}

// Error implements the error interface.
func (e *LostError) Error() string {
	what := "session"
	if e.Name != "" {
		what = objectOrLock(e.object, e.Name)
	}
	if e.Succeeded {
		return what + " lost, although the work under it succeeded: " + e.Detail()
	}
	return what + " lost: " + e.Detail()
}

// Detail returns the part of the message that explains the loss, such as "broken by ann@laptop:412: stuck". The text may
// come from another process; treat it as untrusted.
func (e *LostError) Detail() string {
	if e.Why != "" {
		return fmt.Sprintf("broken by %s: %s", e.By, e.Why)
	}
	if e.hasDetail() {
		return fmt.Sprintf("%s: %v", e.Reason, e.Err)
	}
	return e.Reason.String()
}

// hasDetail reports whether Err says more than Reason does.
func (e *LostError) hasDetail() bool {
	switch {
	case e.Err == nil, e.Reason == LostUnknown && errors.Is(e.Err, driver.ErrGone):
		return false
	case e.Reason == LostSession:
		return e.Err.Error() != driver.ErrSessionOver.Error()
	}
	return true
}

// Unwrap returns [ErrLost] and the underlying causes, for [errors.Is].
func (e *LostError) Unwrap() []error {
	errs := []error{ErrLost}
	if e.Reason == LostClosed {
		errs = append(errs, ErrClosed)
	}
	if e.Err != nil {
		errs = append(errs, e.Err)
	}
	return errs
}

// An InvalidError identifies an invalid argument or option. It matches [ErrInvalid].
type InvalidError struct {
	Field   string // such as "name" or "MutexOptions.Label"
	Problem string // such as "is empty"
}

// Error implements the error interface.
func (e *InvalidError) Error() string { return fmt.Sprintf("invalid input: %s %s", e.Field, e.Problem) }

// Unwrap returns [ErrInvalid], for [errors.Is].
func (e *InvalidError) Unwrap() error { return ErrInvalid }

// mapError converts a driver error to one of this package's errors. The result wraps err, so errors.Is still finds
// a context error.
func mapError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrInvalid), errors.Is(err, ErrConflict): // for example, the driver rejected a path
		return err
	case errors.Is(err, ErrUnavailable), errors.Is(err, ErrDenied), errors.Is(err, ErrClosed),
		errors.Is(err, ErrSessionFull), errors.Is(err, ErrFull): // already mapped
		return err
	case errors.Is(err, driver.ErrClosed):
		return fmt.Errorf("%w: %w", ErrClosed, err)
	case errors.Is(err, driver.ErrDenied):
		return fmt.Errorf("%w: %w", ErrDenied, err)
	case errors.Is(err, driver.ErrSessionOver):
		return &LostError{Reason: LostSession, Err: err}
	case errors.Is(err, driver.ErrGone):
		return &LostError{Reason: LostBroken, Err: err}
	default:
		return errdetail.Errorf(ErrUnavailable, "%w", err)
	}
}

// withContextError adds the context's error to a transient error that is not retried because ctx is done.
func withContextError(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil || errors.Is(err, ctx.Err()) || isPermanent(err) {
		return err
	}
	return fmt.Errorf("%w: %w", err, ctx.Err())
}

// isPermanent reports whether retrying after err cannot help.
func isPermanent(err error) bool {
	return errors.Is(err, driver.ErrClosed) || errors.Is(err, driver.ErrDenied) ||
		errors.Is(err, driver.ErrSessionOver) || errors.Is(err, driver.ErrGone) ||
		errors.Is(err, driver.ErrRefused) || errors.Is(err, ErrSessionFull) || errors.Is(err, ErrFull) ||
		errors.Is(err, ErrInvalid) || errors.Is(err, ErrConflict)
}

// Retryable reports whether a call that failed with err may succeed if retried: the backend was unavailable,
// the session was lost, or another owner held the lock. Back off before retrying, because the condition may
// persist.
//
// Retryable returns false for nil and for errors that recur until something else changes, such as
// [ErrDenied], [ErrInvalid], [ErrConflict], [ErrSessionFull], [ErrFull] and [ErrClosed].
//
// A call that returned [ErrUnavailable] may still have taken effect. See the documentation of each method for
// the consequences.
func Retryable(err error) bool {
	return !errors.Is(err, ErrClosed) &&
		(errors.Is(err, ErrUnavailable) || errors.Is(err, ErrLost) || errors.Is(err, ErrHeld))
}
