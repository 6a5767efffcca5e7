package inflight

import "context"

type renewalKey struct{}

// WithRenewal returns a context for the requests that renew a detached hold or waiter. They include ordinary reads and writes,
// so each limit on their way checks [IsRenewal], and does not let them wait behind other requests.
func WithRenewal(ctx context.Context) context.Context {
	return context.WithValue(ctx, renewalKey{}, true)
}

// IsRenewal reports whether ctx is derived from [WithRenewal].
func IsRenewal(ctx context.Context) bool { return ctx.Value(renewalKey{}) != nil }
