package recipes

import (
	"context"
	"errors"
	"log/slog"
)

// A Warning is a problem that does not fail a call. [Trace].Warned receives one as its error.
type Warning struct {
	// Level is Info for a routine event such as a retry, Error if work or a safeguard has stopped, and otherwise Warn.
	Level slog.Level
	// Message names the kind of problem, such as "work item will be retried". It contains no names or other variable text.
	Message string
	// Err has the details, and is not nil.
	Err error
}

// Error returns the text of w.Err.
func (w *Warning) Error() string { return w.Err.Error() }

// Unwrap returns w.Err.
func (w *Warning) Unwrap() error { return w.Err }

type warningsKey struct{}

// WithWarnings returns a context whose calls report their own warnings to report, instead of to [Trace].Warned. A
// server can use it to show a warning to the user whose request caused it.
//
// A watch or wait that has no other way to report stale state, such as [Register.Watch] or [Barrier.Wait], warns when it has
// been interrupted for 3 seconds, or as soon as its server is found to lag. That warning matches [ErrUnavailable]. Another, with
// the level Info, follows when the call has caught up.
// report may be called on another goroutine, and must return quickly.
func WithWarnings(ctx context.Context, report func(error)) context.Context {
	if report == nil {
		return ctx
	}
	return context.WithValue(ctx, warningsKey{}, report)
}

// Warn reports a problem that does not fail a call, as described for [Trace].Warned. It is intended for recipes in
// other packages, and err should be a [*Warning].
func (c *Client) Warn(ctx context.Context, err error) {
	if report, _ := ctx.Value(warningsKey{}).(func(error)); report != nil {
		report(err)
		return
	}
	if t := c.opts.Trace; t != nil && t.Warned != nil {
		t.Warned(ctx, err)
		return
	}
	warnByDefault(ctx, err)
}

func warnByDefault(ctx context.Context, err error) {
	w := &Warning{Level: slog.LevelWarn, Message: "warning"}
	errors.As(err, &w)
	slog.Log(ctx, w.Level, "lockctl: "+w.Message, "error", err)
}

func (c *Client) warn(ctx context.Context, level slog.Level, message string, err error) {
	c.Warn(ctx, &Warning{Level: level, Message: message, Err: err})
}

// Warn is like [Client.Warn].
func (c *LeaseClient) Warn(ctx context.Context, err error) { c.client.Warn(ctx, err) }
