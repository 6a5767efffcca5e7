package routines

import (
	"context"
	"time"
)

type untilKey struct{}

// withUntil passes a txstore.Write.Until to the Caller.
func withUntil(ctx context.Context, until time.Time) context.Context {
	if until.IsZero() {
		return ctx
	}
	return context.WithValue(ctx, untilKey{}, until.UnixMicro())
}

// Until returns the expiry of a call in Unix microseconds, or 0 if it has none. If the server's clock is later, the call must
// change nothing, and its result must be empty or, for "swap", a conflict without a version. The check is the Caller's job, so that it
// works with every version of the routines.
func Until(ctx context.Context) int64 {
	micros, _ := ctx.Value(untilKey{}).(int64)
	return micros
}
