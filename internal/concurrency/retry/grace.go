package retry

import (
	"context"
	"time"
)

// StatementGrace lets most SQL statements finish when their caller stops waiting. Interrupting a statement discards its
// connection. Under overload, requests reach a connection just before their deadline, so nearly every one would cost a
// login and a retry, which sustains the overload. pgx also sends a cancel request, which can crash PgBouncer 1.18 and 1.19.
const StatementGrace = 250 * time.Millisecond

// WithGrace returns a context that is canceled when ctx has been done for the grace period. If ctx is already done, it is
// returned unchanged, so that no request starts.
func WithGrace(ctx context.Context, grace time.Duration) (_ context.Context, stop func()) {
	if grace == 0 || ctx.Err() != nil {
		return ctx, func() {}
	}
	lenient, cancel := context.WithCancel(context.WithoutCancel(ctx))
	unregister := context.AfterFunc(ctx, func() {
		_ = Sleep(lenient, grace) // ends early when the request does
		cancel()
	})
	return lenient, func() {
		unregister()
		cancel()
	}
}
