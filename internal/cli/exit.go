package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/lockctl/lockctl/internal/supervise"
	"github.com/lockctl/lockctl/recipes"
)

// The exit codes. Those from 64 to 78 are those of sysexits.h where they fit; 126
// and up are what shells use.
const (
	exitOK          = 0
	exitWarning     = 1   // of problems, as plugins of Nagios have it: there are warnings
	exitCritical    = 2   // the same: something is critical
	exitUnknown     = 3   // the same, with --nagios alone: it could not be found out
	exitUsage       = 64  // unknown flag or command, bad name, URL or value
	exitUnavailable = 69  // the service can't be reached or did not answer
	exitInternal    = 70  // everything that has no other code
	exitNotAcquired = 75  // someone else holds the lock, or has taken the place in line away
	exitLost        = 76  // the lock was lost while it was held
	exitDenied      = 77  // the service refused the credentials
	exitCannotRun   = 126 // the command was found and can't be run
	exitNotFound    = 127 // the command was not found
	exitSignal      = 128 // plus the number of the signal
)

// An exit is an error with an exit code of its own. Without an err there is
// nothing more to say.
type exit struct {
	code int
	err  error
}

func (e *exit) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *exit) Unwrap() error { return e.err }

func usageError(format string, args ...any) error {
	return &exit{exitUsage, fmt.Errorf(format, args...)}
}

// A contended is the error of who did not get something because others have it.
type contended struct{ error }

func (e contended) Unwrap() error { return e.error }

// finish reports an error, if there is one, and returns the exit code. What is quiet doesn't
// report that others have what it wanted.
func (a *app) finish(err error, quiet bool) int {
	var e *exit
	if err == nil {
		return exitOK
	}
	expected := errors.As(err, new(contended)) || errors.Is(err, recipes.ErrHeld)
	if !unread(err) && (!errors.As(err, &e) || e.err != nil) && (!quiet || !expected) {
		a.say("%s", inFlags(err))
	}
	return exitCode(err)
}

// unread reports whether nobody reads standard output any more, as behind "| head": most
// commands are ended by the signal then, and who gets an error ends as they do.
func unread(err error) bool {
	var file *os.PathError
	return errors.As(err, &file) && errors.Is(file, syscall.EPIPE)
}

// noTable replaces the drivers' advice for Go programs, because lockctl creates the table itself.
var noTable = strings.NewReplacer("create the table with Migrate", createdOnFirstUse, "create it with Migrate", createdOnFirstUse)

const createdOnFirstUse = "the table is created when the first lock is acquired"

// inFlags is the text of an error, with the flag for what a program would have set.
func inFlags(err error) string {
	text := latchCount.ReplaceAllString(noTable.Replace(err.Error()), "$1 was created with --count $2")
	var invalid *recipes.InvalidError
	if errors.As(err, &invalid) {
		if flag, ok := fieldFlags[invalid.Field]; ok {
			text = strings.Replace(text, invalid.Field, flag, 1)
		}
	}
	return text
}

// fieldFlags are the flags that set fields of options.
var fieldFlags = map[string]string{
	"PutOptions.ID":        "--id",
	"Options.BasePath":     "--base-path",
	"Options.AllowedHosts": "--allow-host",
	"Options.Root":         "the backend URL's root",
}

// flagError is the error of an option that one of the flags has set, by the name of that flag.
func flagError(err error, flags map[string]string) error {
	if invalid := (*recipes.InvalidError)(nil); errors.As(err, &invalid) && flags[invalid.Field] != "" {
		return usageError("%s %s", flags[invalid.Field], invalid.Problem)
	}
	return err
}

func exitCode(err error) int {
	var e *exit
	var i *interrupted
	switch {
	case err == nil:
		return exitOK
	case unread(err):
		return exitSignal + int(syscall.SIGPIPE)
	case errors.As(err, &e):
		return e.code
	case errors.As(err, &i):
		return exitSignal + supervise.Number(i.signal)
	case errors.Is(err, recipes.ErrInvalid), errors.Is(err, recipes.ErrConflict), errors.Is(err, recipes.ErrDeadlock),
		errors.Is(err, recipes.ErrSessionFull):
		return exitUsage
	case errors.Is(err, recipes.ErrDenied):
		return exitDenied
	case errors.Is(err, recipes.ErrHeld), errors.Is(err, recipes.ErrLost):
		return exitNotAcquired
	case errors.Is(err, recipes.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		return exitUnavailable
	}
	return exitInternal
}

// conflicting gives a conflict with what is stored the exit code of a condition that
// is not met, for commands that are there to find that out.
func conflicting(err error) error {
	if errors.Is(err, recipes.ErrConflict) {
		text := strings.Replace(err.Error(), recipes.ErrConflict.Error()+": ", "", 1) // which goes without saying
		if rest, ok := strings.CutPrefix(text, "revive "); ok {
			text = "requeue " + rest // as the command is called
		}
		return &exit{exitNotAcquired, errors.New(text)}
	}
	return err
}

// A loss is a *recipes.LostError of what is no lock, or not held yet.
type loss struct {
	what string // was lost
	*recipes.LostError
}

func (e *loss) Error() string {
	why := *e.LostError
	why.Name = ""
	return e.what + strings.TrimPrefix(why.Error(), "session")
}
