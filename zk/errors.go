package zk

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// mapError converts a go-zookeeper error to a driver error. The server returns ErrInvalidACL if an ACL needs
// credentials that the connection does not have.
func mapError(err error) error {
	var kind error
	switch {
	case errors.Is(err, gozk.ErrNoAuth), errors.Is(err, gozk.ErrAuthFailed), errors.Is(err, gozk.ErrInvalidACL):
		kind = driver.ErrDenied
	case errors.Is(err, gozk.ErrSessionExpired):
		kind = driver.ErrSessionOver
	case errors.Is(err, gozk.ErrClosing):
		kind = driver.ErrClosed
	default:
		return coded(err)
	}
	return fmt.Errorf("%w: %w", kind, err)
}

// A code is the server's answer to a request, where the library has no error for it.
type code int32

// The codes that are treated each in its own way; see passes.
const (
	unimplemented code = -6
	firstAPIError code = -100 // those above tell of the server, and those below of the request
	notReadOnly   code = -119
	localSession  code = -120
	timedOut      code = -122
	wantsSASL     code = -124
	quotaExceeded code = -125
	throttled     code = -127
)

// codeTexts say what has happened, and what to do.
var codeTexts = map[code]string{
	unimplemented: "the server does not support this request: ZooKeeper 3.5.4 or later is required",
	notReadOnly:   "the server has no leader and is in read-only mode",
	localSession:  "the server uses local sessions (localSessionsEnabled), which cannot hold locks: set localSessionsUpgradingEnabled=true on the server",
	timedOut:      "the request timed out on the server",
	wantsSASL:     "the server requires SASL, which is not supported: allow digest authentication on the server",
	quotaExceeded: "quota exceeded: view it with zkCli's listquota, or change it with setquota",
	throttled:     "the server is overloaded and throttled the request",
}

// Error implements error.
func (c code) Error() string {
	if text, ok := codeTexts[c]; ok {
		return text
	}
	return fmt.Sprintf("the server returned error code %d", int32(c))
}

// passes reports whether another answer may come to the same request, or it may have been
// done all the same.
func (c code) passes() bool {
	switch c {
	case notReadOnly, timedOut, throttled:
		return true
	case unimplemented:
		return false
	default:
		return c > firstAPIError
	}
}

// libraryErrors are those that go-zookeeper has for codes.
var libraryErrors = map[code]error{
	0: nil, -8: gozk.ErrBadArguments, firstAPIError: gozk.ErrAPIError, noNode: gozk.ErrNoNode, noAuth: gozk.ErrNoAuth,
	-103: gozk.ErrBadVersion, -108: gozk.ErrNoChildrenForEphemerals, -110: gozk.ErrNodeExists, -111: gozk.ErrNotEmpty,
	-112: gozk.ErrSessionExpired, -114: gozk.ErrInvalidACL, -115: gozk.ErrAuthFailed, -116: gozk.ErrClosing,
	-117: gozk.ErrNothing, -118: gozk.ErrSessionMoved,
}

// asLibrary is the library's error for the code, if it has one.
func (c code) asLibrary() error {
	if err, ok := libraryErrors[c]; ok {
		return err
	}
	return c
}

// coded finds the code in what the library says of one that it does not know.
func coded(err error) error {
	if err == nil {
		return nil
	}
	digits, unknown := strings.CutPrefix(err.Error(), "unknown error: ")
	n, bad := strconv.ParseInt(digits, 10, 32)
	if !unknown || bad != nil {
		return err
	}
	return code(n)
}

// markRefused wraps err in driver.ErrRefused if it is a permanent error code, such as an exceeded quota.
func markRefused(err error) error {
	if c := code(0); errors.As(err, &c) && !c.passes() {
		return fmt.Errorf("%w: %w", driver.ErrRefused, err)
	}
	return err
}

// isRefused reports whether the server rejected a request, which means that it was not applied and never will be.
func isRefused(err error) bool {
	if c := code(0); errors.As(err, &c) {
		return !c.passes()
	}
	for _, refusal := range []error{
		gozk.ErrNoNode, gozk.ErrNodeExists, gozk.ErrNotEmpty, gozk.ErrBadVersion, gozk.ErrBadArguments,
		gozk.ErrNoChildrenForEphemerals, gozk.ErrNoAuth, gozk.ErrAuthFailed, gozk.ErrInvalidACL, gozk.ErrInvalidPath,
	} {
		if errors.Is(err, refusal) {
			return true
		}
	}
	return false
}

func ignoreNoNode(err error) error {
	if errors.Is(err, gozk.ErrNoNode) {
		return nil
	}
	return err
}

// isPermanent reports whether retrying cannot change the result.
func isPermanent(err error) bool {
	var invalid *recipes.InvalidError
	return isRefused(err) || errors.Is(err, driver.ErrSessionOver) || errors.Is(err, driver.ErrClosed) ||
		errors.Is(err, driver.ErrDenied) || errors.Is(err, driver.ErrGone) || errors.Is(err, errNoAnswer) ||
		errors.As(err, &invalid)
}

// An interruptedError reports that the session ended during an operation that can be retried in the next session. It
// has no Unwrap method, because its cause would make it permanent.
type interruptedError struct{ cause error }

// Error implements error.
func (e interruptedError) Error() string { return "interrupted: " + e.cause.Error() }

// asInterrupted makes driver.ErrSessionOver retryable, and returns other errors unchanged.
func asInterrupted(err error) error {
	if errors.Is(err, driver.ErrSessionOver) {
		return interruptedError{err}
	}
	return err
}

// maxBackoff is the longest delay between retries.
const maxBackoff = 500 * time.Millisecond

// retryUntilReply retries request until it succeeds, it fails permanently or ctx is canceled.
func retryUntilReply(ctx context.Context, request func() error) error {
	backoff := retry.Backoff{Last: maxBackoff}
	for {
		err := request()
		if err == nil || isPermanent(err) || ctx.Err() != nil {
			return err
		}
		backoff.Pause(ctx)
	}
}

// opError adds the operation and the node's path to err. It returns nil if err is nil.
func opError(op, path string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s: %w", op, path, err)
}
