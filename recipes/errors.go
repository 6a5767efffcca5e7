package recipes

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// The errors that callers tell apart with errors.Is. Where more is known, the
// error also is a *HeldError, a *LostError or an *InvalidError, for errors.As.
var (
	// ErrHeld says that someone else holds the lock: TryLock found it taken, or the
	// context ended while Lock waited in line. The error is a *HeldError.
	ErrHeld = errors.New("held by another owner")

	// ErrLost says that a hold, or a place in the queue, ended without being given
	// up. The error is a *LostError.
	ErrLost = errors.New("lost")

	// ErrUnavailable says that the service could not be reached, did not answer, or refused
	// for a reason that can pass, such as that it has no space.
	ErrUnavailable = errors.New("backend unavailable")

	// ErrDenied says that the service refused the credentials or their permission.
	ErrDenied = errors.New("access denied")

	// ErrInvalid says that the caller's input is at fault. The error is an
	// *InvalidError, which names the field.
	ErrInvalid = errors.New("invalid input")

	// ErrConflict says that the name is in use by another kind of recipe, or with
	// another limit.
	ErrConflict = errors.New("conflicts with stored state")

	// ErrDeadlock says that the caller holds the lock already: the context given to
	// Lock is derived from the hold's. The call would wait for itself.
	ErrDeadlock = errors.New("deadlock: the caller already holds the lock")

	// ErrSessionFull says that the client's session has no room for another hold, wait, claim,
	// membership or shard. Nothing was stored, and existing holds are unaffected. No recipe retries
	// it: release something, or use more clients. Only ZooKeeper has such a limit; see
	// zk.Options.MaxSessionBytes.
	ErrSessionFull = driver.ErrSessionFull

	// ErrClosed says that the client was closed.
	ErrClosed = errors.New("client closed")
)

// A HeldError says who stood in the way. It matches ErrHeld, and the error of
// the context if that ended the waiting.
type HeldError struct {
	Name string
	// Holder is who holds the lock. When a context ended the waiting it is the
	// owner that was directly ahead in line, who may have been waiting as well.
	// It is zero if another program wrote an entry that can't be read, and where the service
	// did not tell it: etcd names who is ahead only by the entry in a line of more than 17, and of 8 or more
	// for a client that has had the lock a moment ago.
	Holder Owner
	// Since is when Holder joined the queue, by Holder's clock.
	Since time.Time
	// Err is the context's error, nil for TryLock.
	Err error

	foreign bool   // another program wrote the entry, and not in our form
	what    string // what that is, where it is known
}

// Error implements error.
func (e *HeldError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("lock %q: gave up waiting for %s, which holds the lock or is ahead in the wait queue: %v", e.Name, e.Who(), e.Err)
	}
	return fmt.Sprintf("lock %q is held by %s", e.Name, e.Who())
}

// Who names the holder for people, as far as it is known: "backup@db-1:4121", "another program" or
// "another owner". Another process may have written it: treat it as untrusted text.
func (e *HeldError) Who() string {
	switch {
	case e.Holder != (Owner{}):
		return e.Holder.String()
	case e.foreign && e.what != "":
		return foreignOwner + ": " + e.what
	case e.foreign:
		return foreignOwner
	}
	return "another owner"
}

// foreignOwner stands for the owner of an entry that another program made.
const foreignOwner = "another program"

// Unwrap makes errors.Is match ErrHeld and the context's error.
func (e *HeldError) Unwrap() []error {
	if e.Err == nil {
		return []error{ErrHeld}
	}
	return []error{ErrHeld, e.Err}
}

// A Reason says why something was lost.
type Reason int

// The reasons of a LostError.
const (
	// LostUnknown: the service says that the entry is gone, and not why.
	LostUnknown Reason = iota
	// LostExpired: no renewal succeeded before the local deadline. The service may
	// or may not have ended the session by now.
	LostExpired
	// LostSession: the service says that the session is over.
	LostSession
	// LostBroken: someone removed the entry while its session lived on. If they
	// did so with Client.Break, LostError.By and Why say who and why.
	LostBroken
	// LostClosed: the client was closed while the lock was held.
	LostClosed
	// LostMaxHold: the lock was held for as long as MutexOptions.MaxHold allows.
	LostMaxHold
)

// String implements fmt.Stringer.
func (r Reason) String() string {
	switch r {
	case LostExpired:
		return "not renewed before the deadline"
	case LostSession:
		return "the backend ended the session"
	case LostBroken:
		return "the entry was removed by another client"
	case LostClosed:
		return "the client was closed"
	case LostMaxHold:
		return "the maximum hold time was reached"
	default:
		return "the entry no longer exists"
	}
}

// A LostError says why a hold, or a place in the queue, is no more. It matches
// ErrLost, and ErrClosed if the client was closed.
type LostError struct {
	Name   string // the lock, "" where a whole session was lost
	Reason Reason
	Err    error // what the service or the last renewal said, or nil
	// By and Why are what was told to Client.Break, and empty otherwise. Another
	// process wrote them: treat them as untrusted text.
	By  Owner
	Why string
}

// Error implements error.
func (e *LostError) Error() string {
	what := "session"
	if e.Name != "" {
		what = fmt.Sprintf("lock %q", e.Name)
	}
	if e.Why != "" {
		return fmt.Sprintf("%s lost: broken by %s: %s", what, e.By, e.Why)
	}
	if e.Err != nil && (e.Reason != LostUnknown || !errors.Is(e.Err, driver.ErrGone)) { // which says no more
		return fmt.Sprintf("%s lost: %s: %v", what, e.Reason, e.Err)
	}
	return fmt.Sprintf("%s lost: %s", what, e.Reason)
}

// Unwrap makes errors.Is match ErrLost and the cause.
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

// An InvalidError names the field of the caller's input that is at fault.
// It matches ErrInvalid.
type InvalidError struct {
	Field   string // such as "name" or "MutexOptions.Label"
	Problem string // such as "is empty"
}

// Error implements error.
func (e *InvalidError) Error() string { return fmt.Sprintf("invalid input: %s %s", e.Field, e.Problem) }

// Unwrap makes errors.Is match ErrInvalid.
func (e *InvalidError) Unwrap() error { return ErrInvalid }

// fault turns an error of a driver into one of this package's. Errors of
// contexts pass through.
func fault(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrInvalid), errors.Is(err, ErrConflict): // such as a path that the engine refuses
		return err
	case errors.Is(err, ErrUnavailable), errors.Is(err, ErrDenied), errors.Is(err, ErrClosed), errors.Is(err, ErrSessionFull): // it is one already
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
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
}

// permanent reports whether trying again cannot help.
func permanent(err error) bool {
	return errors.Is(err, driver.ErrClosed) || errors.Is(err, driver.ErrDenied) ||
		errors.Is(err, driver.ErrSessionOver) || errors.Is(err, driver.ErrGone) ||
		errors.Is(err, driver.ErrRefused) || errors.Is(err, ErrSessionFull) || errors.Is(err, ErrInvalid) || errors.Is(err, ErrConflict)
}

// Retryable reports whether a call that failed with this error may well work when it is made
// again: the service was away, the session was lost, or another held the lock. Wait a moment
// before, as the reason may last. It is false for nil, and for what will fail again until
// something else changes, such as ErrDenied, ErrInvalid, ErrConflict, ErrSessionFull and ErrClosed.
//
// After ErrUnavailable the first call may have been carried out: the call's documentation says
// what that means.
func Retryable(err error) bool {
	return !errors.Is(err, ErrClosed) &&
		(errors.Is(err, ErrUnavailable) || errors.Is(err, ErrLost) || errors.Is(err, ErrHeld))
}
