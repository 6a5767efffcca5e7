package detach

import (
	"context"
	"errors"
)

// ErrNotOwn comes with the ErrDenied of a call that [WithCaller] keeps from another owner's hold or waiter.
var ErrNotOwn = errors.New("the hold or waiter belongs to another owner")

type callerKey struct{}

// WithCaller returns a context in which a server can renew, reuse, release and cancel only the holds and waiters that it has
// created for the named caller. Their owner has the name as its program and user, and no PID. An empty name restricts nothing.
func WithCaller(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, callerKey{}, name)
}

// CallerOf returns the argument of [WithCaller], or "".
func CallerOf(ctx context.Context) string {
	name, _ := ctx.Value(callerKey{}).(string)
	return name
}

// IsServer reports whether ctx is derived from [WithCaller], even with an empty name. The client then serves many similar calls.
func IsServer(ctx context.Context) bool { return ctx.Value(callerKey{}) != nil }
