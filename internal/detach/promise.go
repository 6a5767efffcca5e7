package detach

import "context"

type promiseKey struct{}

// WithPromisedDeadline returns a context for acquiring a lock whose deadline the caller passes on to work that it cannot stop. A
// break then gives that work until the deadline, instead of a second.
func WithPromisedDeadline(ctx context.Context) context.Context {
	return context.WithValue(ctx, promiseKey{}, true)
}

// PromisesDeadline reports whether ctx is derived from [WithPromisedDeadline].
func PromisesDeadline(ctx context.Context) bool { return ctx.Value(promiseKey{}) != nil }
