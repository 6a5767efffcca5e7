package job

import (
	"context"

	"github.com/lockctl/lockctl/recipes"
)

// traceTick reports the start of a run to the client's Trace. It returns the context for the run, and a function that
// reports its end.
func (h *holder) traceTick(ctx context.Context, a Attempt) (work context.Context, ended func(outcome error)) {
	t := h.client.Trace()
	if t == nil {
		return ctx, func(error) {}
	}
	info := recipes.TickInfo{
		Engine: h.client.Engine(), Name: h.name, Tick: a.Tick, Attempt: a.Attempt, Owner: a.By, Token: a.Token,
	}
	start := h.clock.Monotonic()
	if t.TickStarted != nil {
		ctx = withValues(ctx, t.TickStarted(ctx, info))
	}
	return ctx, func(outcome error) {
		if t.TickEnded == nil {
			return
		}
		info.Took, info.Err = h.clock.Monotonic()-start, outcome
		if holdCtx := h.hold.Context(); outcome == nil && holdCtx.Err() != nil { // success after a loss does not count
			info.Err = context.Cause(holdCtx)
		}
		t.TickEnded(ctx, info)
	}
}

// withValues returns ctx with the values of another context. Canceling that context does not cancel the result.
func withValues(ctx, values context.Context) context.Context {
	return &valuesContext{Context: ctx, values: context.WithoutCancel(values)}
}

type valuesContext struct {
	context.Context
	values context.Context
}

// Value falls back to the embedded context, which context.Cause relies on.
func (v *valuesContext) Value(key any) any {
	if value := v.values.Value(key); value != nil {
		return value
	}
	return v.Context.Value(key)
}
