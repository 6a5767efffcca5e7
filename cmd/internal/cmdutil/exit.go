package cmdutil

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/recipes"
)

// The exit codes. Codes 1 to 3 follow Nagios plugins, 64 to 79 follow sysexits.h where it fits, and 126 and above
// follow shells.
const (
	ExitOK          = 0
	ExitWarning     = 1   // "problems" or "doctor" found only warnings
	ExitCritical    = 2   // "problems", "doctor" or "backends" found a critical problem
	ExitUnknown     = 3   // a check with --nagios could not be completed
	ExitUsage       = 64  // unknown flag or command, or an invalid name, URL or value
	ExitDeadLetters = 65  // "queue take --drain" left dead letters
	ExitUnavailable = 69  // the backend is unreachable or did not respond
	ExitInternal    = 70  // any error without a more specific code
	ExitNotAcquired = 75  // the object is held by another owner, or another precondition is not met
	ExitLost        = 76  // the lock was lost while it was held
	ExitDenied      = 77  // the backend rejected the credentials
	ExitPaused      = 78  // "queue take --drain" found the queue paused until further notice
	ExitSuperseded  = 79  // a higher --build is waiting for the lock or has acquired it
	ExitCannotRun   = 126 // the command was found but cannot be run
	ExitNotFound    = 127 // the command was not found
	ExitSignal      = 128 // plus the signal number
)

// ExitCode returns the exit code for a command's error.
func ExitCode(err error) int {
	var exit *ExitError
	var interrupted *interrupt.Error
	switch {
	case err == nil:
		return ExitOK
	case IsBrokenPipe(err):
		return ExitSignal + int(syscall.SIGPIPE)
	case errors.As(err, &exit):
		return exit.Code
	case errors.As(err, &interrupted):
		return ExitSignal + interrupt.SignalNumber(interrupted.Signal)
	case errors.As(err, new(*recipes.DeadlockError)):
		return ExitNotAcquired
	case errors.Is(err, recipes.ErrInvalid), errors.Is(err, recipes.ErrConflict), errors.Is(err, recipes.ErrDeadlock),
		errors.Is(err, recipes.ErrSessionFull):
		return ExitUsage
	case errors.Is(err, recipes.ErrSuperseded):
		return ExitSuperseded
	case errors.Is(err, recipes.ErrDenied):
		return ExitDenied
	case errors.Is(err, recipes.ErrHeld), errors.Is(err, recipes.ErrLost): // a lost wait; a lost hold has ExitLost attached
		return ExitNotAcquired
	case errors.Is(err, recipes.ErrFull):
		return ExitNotAcquired
	case errors.Is(err, recipes.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		return ExitUnavailable
	}
	return ExitInternal
}

// An ExitError is an error with an explicit exit code.
type ExitError struct {
	Code int
	Err  error // nil to exit without a message, as when passing on the exit code of a child process
}

func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e *ExitError) Unwrap() error { return e.Err }

// WithCode wraps err in an [ExitError].
func WithCode(code int, err error) error { return &ExitError{code, err} }

// Errorf is like [fmt.Errorf], but returns an [ExitError].
func Errorf(code int, format string, args ...any) error {
	return WithCode(code, fmt.Errorf(format, args...))
}

// UsageErrorf returns an error with ExitUsage.
func UsageErrorf(format string, args ...any) error { return Errorf(ExitUsage, format, args...) }

// FlagError turns a *recipes.InvalidError into a usage error that names the flag, if flags maps the invalid field to
// one. It returns other errors unchanged.
func FlagError(err error, flags map[string]string) error {
	if invalid := (*recipes.InvalidError)(nil); errors.As(err, &invalid) && flags[invalid.Field] != "" {
		return UsageErrorf("%s %s", flags[invalid.Field], invalid.Problem)
	}
	return err
}

type contendedError struct{ error }

func (e contendedError) Unwrap() error { return e.error }

// Contendedf returns an error with ExitNotAcquired for a command that failed only because of other clients, such as a
// wait that timed out. --quiet suppresses its message.
func Contendedf(format string, args ...any) error {
	return WithCode(ExitNotAcquired, contendedError{fmt.Errorf(format, args...)})
}

// IsContended reports whether err wraps an error from Contendedf.
func IsContended(err error) bool { return errors.As(err, new(contendedError)) }

// IsSilent reports whether err is an exit code without a message.
func IsSilent(err error) bool {
	var exit *ExitError
	return errors.As(err, &exit) && exit.Err == nil
}

// IsBrokenPipe reports whether the reader of standard output has exited, as with "| head". Most commands are then
// killed by SIGPIPE. Those that handle the signal get this error instead, and exit with the same code.
func IsBrokenPipe(err error) bool {
	var file *os.PathError
	return errors.As(err, &file) && errors.Is(file, syscall.EPIPE)
}

// A LostError describes the loss of something other than a held lock, such as a queue entry or a membership.
type LostError struct {
	What string // the subject of the message
	*recipes.LostError
}

func (e *LostError) Error() string { return e.What + " lost: " + e.Detail() }

// WithMessage returns an error that wraps err, but has a different message.
func WithMessage(err error, message string) error { return rewordedError{err, message} }

type rewordedError struct {
	error
	message string
}

func (e rewordedError) Error() string { return e.message }
func (e rewordedError) Unwrap() error { return e.error }
