package zk

import (
	"context"
	"errors"
	"fmt"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// mapError converts a go-zookeeper error to a driver error. The server returns ErrInvalidACL if an ACL needs
// credentials that the connection does not have.
func mapError(err error) error {
	var kind error
	switch {
	case errors.Is(wire.ParseCode(err), wire.SASLRequired):
		return reach.Denied(wire.SASLRequired, wire.SASLRequired.Error())
	case errors.Is(err, gozk.ErrNoAuth): // the server accepts any digest password, and only compares it with ACLs
		return reach.Denied(err, err.Error()+" (the node's ACL does not allow this user; check the ACL, and without SASL also the password)")
	case errors.Is(err, gozk.ErrAuthFailed), errors.Is(err, gozk.ErrInvalidACL):
		return reach.Denied(err, err.Error())
	case errors.Is(err, gozk.ErrSessionExpired):
		kind = driver.ErrSessionOver
	case errors.Is(err, gozk.ErrClosing):
		kind = driver.ErrClosed
	default:
		return wire.ParseCode(err)
	}
	return fmt.Errorf("%w: %w", kind, err)
}

// markRefused wraps err in driver.ErrRefused if it is a permanent error code, such as an exceeded quota.
func markRefused(err error) error {
	if c := wire.Code(0); errors.As(err, &c) && !c.Transient() {
		return fmt.Errorf("%w: %w", driver.ErrRefused, err)
	}
	return err
}

// isRefused reports whether the server rejected a request, which means that it was not applied and never will be.
func isRefused(err error) bool {
	if c := wire.Code(0); errors.As(err, &c) {
		return !c.Transient()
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
		errors.Is(err, driver.ErrDenied) || errors.Is(err, driver.ErrGone) || errors.Is(err, wire.ErrNoResponse) ||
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
	backoff := retry.Backoff{Max: maxBackoff}
	for {
		err := request()
		if err == nil || isPermanent(err) || ctx.Err() != nil {
			return err
		}
		backoff.Wait(ctx)
	}
}

// opError adds the operation and the node's path to err. It returns nil if err is nil.
func opError(op, path string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s: %w", op, path, err)
}
