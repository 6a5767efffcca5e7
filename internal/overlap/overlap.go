// Package overlap passes hints about a caller's next step through a context, so that the requests of that step can share a
// round trip with the current one. A hint changes no result, so a driver may ignore it.
package overlap

import "context"

// Hints describe what follows a call. The zero value has no hints.
type Hints struct {
	// Locks tells a Dial function that its caller is about to acquire a lock.
	Locks bool
	// ListsWaiters tells driver.Advancer that its caller lists the waiters once its entry is first.
	ListsWaiters bool
	// Requests sends the requests of the next step in the background, or is nil. It never blocks, and is safe to call again.
	Requests func()
}

type key struct{}

// With returns a context that has the given hints instead of those of ctx.
func With(ctx context.Context, h Hints) context.Context { return context.WithValue(ctx, key{}, h) }

// Of returns the hints of ctx.
func Of(ctx context.Context) Hints {
	h, _ := ctx.Value(key{}).(Hints)
	return h
}

// Start calls the Requests function of ctx, if it has one. A driver calls it just before the request that probably ends its call.
func Start(ctx context.Context) {
	if requests := Of(ctx).Requests; requests != nil {
		requests()
	}
}
