// Package errlog logs the limiter errors that middleware hides from its clients.
package errlog

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"
)

// A Log logs at most one error per minute. The zero value is ready, and is safe for concurrent use.
type Log struct{ last atomic.Pointer[time.Time] }

// Report logs the error of a request, unless the request's context is done.
func (l *Log) Report(ctx context.Context, err error) {
	last := l.last.Load()
	if ctx.Err() == nil && (last == nil || time.Since(*last) >= time.Minute) && l.last.CompareAndSwap(last, new(time.Now())) {
		slog.ErrorContext(ctx, "rejecting requests, because the rate limit cannot be checked", "error", err)
	}
}
