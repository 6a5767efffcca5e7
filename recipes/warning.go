package recipes

import (
	"context"
	"log/slog"
)

type warningsKey struct{}

// WithWarnings returns a context whose calls report their own warnings to report, instead of to [Trace].Warned. A
// server can use it to show a warning to the user whose request caused it.
func WithWarnings(ctx context.Context, report func(error)) context.Context {
	if report == nil {
		return ctx
	}
	return context.WithValue(ctx, warningsKey{}, report)
}

// Warn reports a problem that does not fail a call, as described for [Trace].Warned. It is intended for recipes in
// other packages.
func (c *Client) Warn(ctx context.Context, err error) {
	if report, _ := ctx.Value(warningsKey{}).(func(error)); report != nil {
		report(err)
		return
	}
	if t := c.opts.Trace; t != nil && t.Warned != nil {
		t.Warned(ctx, err)
		return
	}
	slog.WarnContext(ctx, "lockctl needs attention", "error", err)
}
