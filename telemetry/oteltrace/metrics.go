package oteltrace

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/lockctl/lockctl/internal/format/namegroup"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/telemetry/internal/terms"
)

// workFailed is the error.type of every failed run, because the error comes from the application.
const workFailed = "failed"

// metrics records measurements. It caches attribute sets, because building one costs more than the measurement.
type metrics struct {
	instruments
	groups namegroup.Groups
	sets   terms.Cache[labels, attrOptions]
}

// labels holds the attributes of a measurement. Empty values are omitted.
type labels struct {
	engine, kind, group, op, outcome, reason, failure string
	degraded                                          bool
}

// An attrOptions holds an attribute set as options for both kinds of instrument.
type attrOptions struct {
	add    []metric.AddOption
	record []metric.RecordOption
}

func (m *metrics) options(l labels) attrOptions {
	return m.sets.Get(l, func(l labels) attrOptions {
		var all []attribute.KeyValue
		for _, a := range []attribute.KeyValue{
			stringAttr(engineKey, l.engine), kindKey.String(l.kind), groupKey.String(l.group), stringAttr(opKey, l.op),
			outcomeKey.String(l.outcome), reasonKey.String(l.reason), errorKey.String(l.failure),
		} {
			if a.Value.AsString() != "" {
				all = append(all, a)
			}
		}
		if l.degraded {
			all = append(all, degradedKey.Bool(true))
		}
		option := metric.WithAttributeSet(attribute.NewSet(all...))
		return attrOptions{[]metric.AddOption{option}, []metric.RecordOption{option}}
	})
}

func (m *metrics) labels(h recipes.HoldInfo) labels {
	return labels{engine: h.Engine, kind: string(namegroup.Kind(h.Kind)), group: m.groups.Label(h.Name)}
}

func (m *metrics) waiting(ctx context.Context, h recipes.HoldInfo) {
	m.waiters.Add(ctx, 1, m.options(m.labels(h)).add...)
}

func (m *metrics) granted(ctx context.Context, h recipes.HoldInfo) context.Context {
	s := m.options(m.labels(h))
	m.waiters.Add(ctx, -1, s.add...)
	m.held.Add(ctx, 1, s.add...)
	m.waits.Record(ctx, h.Waited.Seconds(), s.record...)
	return ctx
}

func (m *metrics) gaveUp(ctx context.Context, h recipes.HoldInfo) {
	l := m.labels(h)
	m.waiters.Add(ctx, -1, m.options(l).add...)
	l.failure = terms.Failure(h.Err)
	m.waits.Record(ctx, h.Waited.Seconds(), m.options(l).record...)
}

func (m *metrics) released(ctx context.Context, h recipes.HoldInfo) {
	s := m.options(m.labels(h))
	m.held.Add(ctx, -1, s.add...)
	m.holds.Record(ctx, h.Held.Seconds(), s.record...)
}

func (m *metrics) lost(ctx context.Context, h recipes.HoldInfo) {
	m.released(ctx, h)
	l := m.labels(h)
	l.reason = terms.Reason(h.Err)
	m.losses.Add(ctx, 1, m.options(l).add...)
}

func (m *metrics) tickEnded(ctx context.Context, t recipes.TickInfo) {
	l := labels{engine: t.Engine, group: m.groups.Label(t.Name)}
	if t.Err != nil {
		l.failure = workFailed
	}
	m.ticks.Record(ctx, t.Took.Seconds(), m.options(l).record...)
}

func (m *metrics) decided(ctx context.Context, d recipes.DecisionInfo) {
	if !m.decisions.Enabled(ctx) { // decisions are frequent and cheap, so skip the lookup
		return
	}
	l := labels{engine: d.Engine, group: m.groups.Label(d.Name), outcome: "refused", degraded: d.Degraded}
	switch {
	case d.Err != nil:
		l.outcome = "failed"
	case d.ShadowDenied:
		l.outcome = "shadow_refused"
	case d.OK:
		l.outcome = "admitted"
	}
	m.decisions.Add(ctx, 1, m.options(l).add...)
}

func (m *metrics) sessionOpened(s recipes.SessionInfo) {
	m.sessions.Add(context.Background(), 1, m.options(labels{engine: s.Engine}).add...)
	m.recordTTL(s)
}

func (m *metrics) sessionRenewed(s recipes.SessionInfo) {
	l := labels{engine: s.Engine}
	if s.Err != nil {
		l.failure = terms.Failure(s.Err)
	}
	m.renewals.Add(context.Background(), 1, m.options(l).add...)
	m.recordTTL(s)
}

func (m *metrics) recordTTL(s recipes.SessionInfo) {
	if s.TTL > 0 {
		m.ttls.Record(context.Background(), s.TTL.Seconds(), m.options(labels{engine: s.Engine}).record...)
	}
}

func (m *metrics) ttlChanged(i recipes.TTLInfo) {
	m.targetTTLs.Record(context.Background(), i.Target.Seconds(), m.options(labels{engine: i.Engine}).record...)
}

func (m *metrics) sessionEnded(s recipes.SessionInfo) {
	m.sessions.Add(context.Background(), -1, m.options(labels{engine: s.Engine}).add...)
	if s.Err != nil {
		m.sessionLosses.Add(context.Background(), 1, m.options(labels{engine: s.Engine, reason: terms.Reason(s.Err)}).add...)
	}
}

func (m *metrics) requested(ctx context.Context, r recipes.RequestInfo) {
	l := labels{engine: r.Engine, op: r.Op}
	if r.Err != nil {
		l.failure = terms.Failure(r.Err)
	}
	m.requests.Record(ctx, r.Took.Seconds(), m.options(l).record...)
}
