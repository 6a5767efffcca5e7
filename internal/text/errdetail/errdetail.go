// Package errdetail defines the parts of the libraries' errors that the CLI restates, so that it need not parse messages.
package errdetail

import (
	"errors"
	"fmt"
)

// The drivers' advice for a missing lock table. The CLI replaces it, because it creates the table itself.
const (
	MigrateTable = "create the table with Migrate"
	MigrateIt    = "create it with Migrate"
)

// ErrNoLimit means that neither the caller nor the backend has a limit for a semaphore.
var ErrNoLimit = errors.New("no limit has been set")

// A Setting is a number on which all users of an object must agree.
type Setting string

// The settings of a [MismatchError].
const (
	LatchCount     Setting = "initial count"
	SemaphoreLimit Setting = "limit"
)

// A MismatchError means that the caller's setting differs from the stored one.
type MismatchError struct {
	Name              string // of the object
	Setting           Setting
	Stored, Requested int
}

// Error implements error.
func (e *MismatchError) Error() string {
	return fmt.Sprintf("the %s is %d, not %d", e.Setting, e.Stored, e.Requested)
}

// A WatchStatusError is the warning that a watch is interrupted or has caught up. Unlike other warnings, it can recur with the same text.
type WatchStatusError struct{ Err error }

// Error implements error.
func (e *WatchStatusError) Error() string { return e.Err.Error() }

// Unwrap returns e.Err.
func (e *WatchStatusError) Unwrap() error { return e.Err }

type detailedError struct{ kind, detail error }

func (e *detailedError) Error() string   { return e.kind.Error() + ": " + e.detail.Error() }
func (e *detailedError) Unwrap() []error { return []error{e.kind, e.detail} }

// Errorf returns an error with the message "kind: detail" that wraps both, and from which [Of] extracts the detail. kind is
// a sentinel error. The detail is formatted as by fmt.Errorf.
func Errorf(kind error, format string, args ...any) error {
	return &detailedError{kind, fmt.Errorf(format, args...)}
}

// Of returns the first detail in err's tree that [Errorf] added to kind, or nil if there is none.
func Of(err, kind error) error {
	switch err := err.(type) { //nolint:errorlint // errors.As would stop at a detail of another kind
	case *detailedError:
		if errors.Is(err.kind, kind) {
			return err.detail
		}
		return Of(err.detail, kind)
	case interface{ Unwrap() error }:
		return Of(err.Unwrap(), kind)
	case interface{ Unwrap() []error }:
		for _, wrapped := range err.Unwrap() {
			if detail := Of(wrapped, kind); detail != nil {
				return detail
			}
		}
	}
	return nil
}
