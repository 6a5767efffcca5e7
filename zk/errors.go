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

// translate turns an error of go-zookeeper into one of the driver's.
// ErrInvalidACL is the server's word for credentials that an ACL needs and that
// the connection does not have.
func translate(err error) error {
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

// declined says so if the server has refused a write by a code, such as that of a quota.
func declined(err error) error {
	if c := code(0); errors.As(err, &c) && !c.passes() {
		return fmt.Errorf("%w: %w", driver.ErrRefused, err)
	}
	return err
}

// refused reports whether the server answered a request, with an error: it has
// not done what was asked, and won't.
func refused(err error) bool {
	if c := code(0); errors.As(err, &c) {
		return !c.passes()
	}
	for _, answer := range []error{
		gozk.ErrNoNode, gozk.ErrNodeExists, gozk.ErrNotEmpty, gozk.ErrBadVersion, gozk.ErrBadArguments,
		gozk.ErrNoChildrenForEphemerals, gozk.ErrNoAuth, gozk.ErrAuthFailed, gozk.ErrInvalidACL, gozk.ErrInvalidPath,
	} {
		if errors.Is(err, answer) {
			return true
		}
	}
	return false
}

// ignoreNoNode takes it for no error that a node does not exist.
func ignoreNoNode(err error) error {
	if errors.Is(err, gozk.ErrNoNode) {
		return nil
	}
	return err
}

// permanent reports whether asking again gives no other answer.
func permanent(err error) bool {
	var invalid *recipes.InvalidError
	return refused(err) || errors.Is(err, driver.ErrSessionOver) || errors.Is(err, driver.ErrClosed) ||
		errors.Is(err, driver.ErrDenied) || errors.Is(err, driver.ErrGone) || errors.Is(err, errNoAnswer) ||
		errors.As(err, &invalid)
}

// interrupted is an error that is over with the session in which it happened: the
// same can be tried in the next one. It hides its cause, which says otherwise.
type interrupted struct{ cause error }

// Error implements error.
func (e interrupted) Error() string { return "interrupted: " + e.cause.Error() }

// resumable makes an end of the session an interruption.
func resumable(err error) error {
	if errors.Is(err, driver.ErrSessionOver) {
		return interrupted{err}
	}
	return err
}

// lastPause is the longest pause between attempts at one thing.
const lastPause = 500 * time.Millisecond

// untilAnswered repeats a request whose answer is lost until there is an answer, or the
// context ends.
func untilAnswered(ctx context.Context, request func() error) error {
	backoff := retry.Backoff{Last: lastPause}
	for {
		err := request()
		if err == nil || permanent(err) || ctx.Err() != nil {
			return err
		}
		backoff.Pause(ctx)
	}
}

// at says what was attempted on which node.
func at(what, path string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s: %w", what, path, err)
}
