package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/overlap"
	"github.com/lockctl/lockctl/internal/text/oneline"
)

const (
	// maxRejectedDelay is the longest delay between attempts that the backend rejects. Frequent failed logins can lock
	// an account.
	maxRejectedDelay = 30 * time.Second
	// rewarnInterval limits the warnings about a failure whose text keeps changing, as it does if it has a port number.
	rewarnInterval = time.Minute
)

// Prepare is intended for driver authors, whose Dial functions call it once, before any other use of the client. It
// calls setup, which must check the backend, create any missing storage, and enforce its own timeout. If setup fails,
// Prepare closes the client and returns the error.
//
// With ClientOptions.AllowUnavailable, Prepare returns nil instead of [ErrUnavailable], and repeats setup in the
// background. The client sends no requests until setup has succeeded.
func (c *Client) Prepare(ctx context.Context, setup func(context.Context) error) error {
	if overlap.Of(ctx).Locks && !c.opts.AllowUnavailable {
		ctx = overlap.With(ctx, overlap.Hints{Requests: sync.OnceFunc(c.anticipateLock)})
	}
	if err := c.prepare(ctx, setup, c.installGate); err != nil {
		return oneline.Join(err, c.Close())
	}
	return nil
}

// errEarly is the result of a request of anticipateLock that has failed. The callers that shared the request repeat it.
var errEarly = errors.New("a request failed before the backend was checked")

// anticipateLock starts the requests that precede a client's first acquisition, while setup checks the backend. They fail
// silently, because setup explains the cause, and the acquisition repeats them.
func (c *Client) anticipateLock() {
	c.sessions.connectEarly()
	c.readFreezesEarly()
}

// Prepare is intended for driver authors. See [Client.Prepare].
func (c *leaseCore) Prepare(ctx context.Context, setup func(context.Context) error) error {
	if err := c.client.prepare(ctx, setup, c.leaser.installGate); err != nil {
		return oneline.Join(err, c.Close())
	}
	return nil
}

func (c *Client) prepare(ctx context.Context, setup func(context.Context) error, install func(*setupGate)) error {
	err := setup(ctx)
	// A backend that does not respond can outlast the caller's deadline, so only a cancellation is a reason to fail.
	if !c.opts.AllowUnavailable || !isOutage(err) || errors.Is(ctx.Err(), context.Canceled) {
		return err
	}
	gate := &setupGate{closed: c.ctx.Done()}
	gate.update(err)
	install(gate)
	c.warn(ctx, slog.LevelWarn, "starting without the backend",
		fmt.Errorf("starting without the backend, and connecting in the background: %w", err))
	c.spawn(func() { c.retrySetup(setup, gate, err) })
	return nil
}

// isOutage reports whether an error from a driver's setup can go away without a change to the configuration.
func isOutage(err error) bool {
	return errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrNoStore) && !errors.Is(err, ErrDenied) && !errors.Is(err, ErrInvalid)
}

// retrySetup repeats setup until it succeeds or the client is closed. It also continues after a rejection, because a new
// server can accept connections before its users and databases exist.
func (c *Client) retrySetup(setup func(context.Context) error, gate *setupGate, reported error) {
	start, reportedAt := time.Now(), time.Now()
	outage, rejected := retry.Backoff{}, retry.Backoff{Initial: time.Second, Max: maxRejectedDelay}
	for delay := outage.Next(); retry.Sleep(c.ctx, delay) == nil; {
		err := setup(c.ctx)
		if c.ctx.Err() != nil {
			return
		}
		gate.update(err)
		switch {
		case err == nil:
			if t := c.opts.Trace; t == nil || t.Warned == nil { // the warning went to the same logger
				slog.Info("lockctl: connected to the backend", "store", c.Engine(), "after", time.Since(start).Round(time.Millisecond))
			}
			return
		case isOutage(err):
			delay = outage.Next()
		default:
			delay = rejected.Next()
		}
		if isOutage(err) != isOutage(reported) || err.Error() != reported.Error() && time.Since(reportedAt) >= rewarnInterval {
			reported, reportedAt = err, time.Now()
			c.warn(c.ctx, slog.LevelWarn, "still not connected to the backend",
				fmt.Errorf("still cannot use the backend, and retrying in the background: %w", err))
		}
	}
}
