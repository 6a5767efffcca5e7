package ratelimit

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A tracer reports a limiter's decisions to the client's Trace.
type tracer struct {
	client  *recipes.Client
	name    string
	decided func(ctx context.Context, info recipes.DecisionInfo)
}

// newTracer returns nil if the client does not trace decisions.
func newTracer(c *recipes.Client, name string) *tracer {
	t := c.Trace()
	if t == nil || t.Decided == nil {
		return nil
	}
	return &tracer{client: c, name: name, decided: t.Decided}
}

// report traces the outcome of a request for n tokens. It does nothing on a nil tracer.
func (t *tracer) report(ctx context.Context, key string, n int64, waited time.Duration, d Decision, err error) {
	if t == nil {
		return
	}
	t.decided(ctx, recipes.DecisionInfo{
		Engine: t.client.Engine(), Name: t.name, Key: key, Tokens: n, OK: d.OK, Degraded: d.Degraded, ShadowDenied: d.ShadowDenied,
		Waited: waited, Err: err,
	})
}
