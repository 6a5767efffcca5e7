// Package shutdown tells the recipes that run inside a job or a queue handler that its grace period has started.
package shutdown

import "context"

type key struct{}

// With returns a context for work whose shutdown starts when stopping is done.
func With(ctx, stopping context.Context) context.Context {
	return context.WithValue(ctx, key{}, stopping)
}

// AfterStart is like [context.AfterFunc], but calls f when the shutdown of ctx's work starts. Without [With], that is never.
func AfterStart(ctx context.Context, f func()) (stop func() bool) {
	if stopping, ok := ctx.Value(key{}).(context.Context); ok {
		return context.AfterFunc(stopping, f)
	}
	return func() bool { return true }
}
