package promtrace

import (
	"context"

	"github.com/lockctl/lockctl/internal/format/namegroup"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/telemetry/internal/terms"
)

// A tracer updates the metrics from the events of one or more clients.
type tracer struct {
	*metrics
	group func(name string) string
}

func (t *tracer) key(h recipes.HoldInfo) lockKey {
	return lockKey{h.Engine, string(namegroup.Kind(h.Kind)), t.groups.Label(t.group(h.Name))}
}

func (t *tracer) waiting(_ context.Context, h recipes.HoldInfo) {
	t.lock(t.key(h)).waiters.Inc()
}

func (t *tracer) granted(ctx context.Context, h recipes.HoldInfo) context.Context {
	l := t.lock(t.key(h))
	l.waiters.Dec()
	l.held.Inc()
	l.granted.Observe(h.Waited.Seconds())
	return ctx
}

func (t *tracer) gaveUp(_ context.Context, h recipes.HoldInfo) {
	key := t.key(h)
	t.lock(key).waiters.Dec()
	t.waits.WithLabelValues(validUTF8(key.engine), key.kind, key.group, terms.Failure(h.Err)).Observe(h.Waited.Seconds())
}

func (t *tracer) released(_ context.Context, h recipes.HoldInfo) {
	l := t.lock(t.key(h))
	l.held.Dec()
	l.holds.Observe(h.Held.Seconds())
}

func (t *tracer) lost(ctx context.Context, h recipes.HoldInfo) {
	t.released(ctx, h)
	t.lock(t.key(h)).lost[terms.Reason(h.Err)].Inc()
}

func (t *tracer) tickEnded(_ context.Context, i recipes.TickInfo) {
	outcome := "completed"
	if i.Err != nil {
		outcome = "failed"
	}
	t.ticks.WithLabelValues(validUTF8(i.Engine), t.groups.Label(t.group(i.Name)), outcome).Observe(i.Took.Seconds())
}

func (t *tracer) decided(_ context.Context, d recipes.DecisionInfo) {
	l := t.limiter(limiterKey{d.Engine, t.groups.Label(t.group(d.Name))})
	switch {
	case d.Err != nil:
		l.failed.Inc()
	case d.ShadowDenied:
		l.shadowRefused.Inc()
	case d.OK:
		l.admitted.Inc()
	default:
		l.refused.Inc()
	}
	if d.Degraded {
		l.degraded.Inc()
	}
}

func (t *tracer) sessionOpened(s recipes.SessionInfo) {
	engine := validUTF8(s.Engine)
	t.sessions.WithLabelValues(engine).Inc()
	t.recordTTL(s)
	for _, reason := range terms.Reasons { // initialize to zero; see metrics.lock
		t.sessionLosses.WithLabelValues(engine, reason)
	}
}

func (t *tracer) sessionRenewed(s recipes.SessionInfo) {
	outcome := "renewed"
	if s.Err != nil {
		outcome = "failed"
	}
	t.renewals.WithLabelValues(validUTF8(s.Engine), outcome).Inc()
	t.recordTTL(s)
}

func (t *tracer) recordTTL(s recipes.SessionInfo) {
	if s.TTL > 0 {
		t.ttls.WithLabelValues(validUTF8(s.Engine)).Set(s.TTL.Seconds())
	}
}

func (t *tracer) ttlChanged(i recipes.TTLInfo) {
	t.targetTTLs.WithLabelValues(validUTF8(i.Engine)).Set(i.Target.Seconds())
}

func (t *tracer) sessionEnded(s recipes.SessionInfo) {
	engine := validUTF8(s.Engine)
	t.sessions.WithLabelValues(engine).Dec()
	if s.Err != nil {
		t.sessionLosses.WithLabelValues(engine, terms.Reason(s.Err)).Inc()
	}
}

func (t *tracer) requested(_ context.Context, r recipes.RequestInfo) {
	outcome := "answered"
	if r.Err != nil {
		outcome = terms.Failure(r.Err)
	}
	t.request(requestKey{r.Engine, r.Op, outcome}).Observe(r.Took.Seconds())
}
