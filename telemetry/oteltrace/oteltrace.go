// Package oteltrace reports a client's activity as OpenTelemetry spans and metrics.
//
//	options.Client.Trace = oteltrace.New(nil) // with the global providers
//
// # Spans
//
//   - "wait mutex" covers the wait for a lock. It is a child of the caller's span.
//   - "hold mutex" lasts from acquisition to release. It is the parent of spans started under the hold's
//     context. Its status is Error if the lock was lost.
//   - "run tick" covers one run of a job.
//
// For other kinds of locks, elections and queues, the kind replaces "mutex" in the span name. A process can
// be the leader for weeks, which is too long for one trace. Work under the context of an election or a job
// therefore starts new traces, and the span of a run links to the span of the hold.
//
// Spans have the attributes lockctl.engine, lockctl.kind, lockctl.name, lockctl.item, lockctl.owner and
// lockctl.token (the fencing token, as a string). Runs add lockctl.tick and lockctl.attempt, failures add
// error.type, and losses add lockctl.reason.
//
// # Metrics
//
//	lockctl.wait.duration             histogram        s           engine, kind, group, error.type
//	lockctl.waiter.count              up-down counter  {waiter}    engine, kind, group
//	lockctl.hold.duration             histogram        s           engine, kind, group
//	lockctl.hold.count                up-down counter  {hold}      engine, kind, group
//	lockctl.hold.losses               counter          {loss}      engine, kind, group, reason
//	lockctl.job.tick.duration         histogram        s           engine, group, error.type
//	lockctl.limiter.decisions         counter          {decision}  engine, group, outcome: admitted, refused, failed; degraded
//	lockctl.session.count             up-down counter  {session}   engine
//	lockctl.session.losses            counter          {loss}      engine, reason
//	lockctl.session.renewals          counter          {renewal}   engine, error.type
//	lockctl.session.ttl               gauge            s           engine
//	lockctl.target.ttl                gauge            s           engine
//	lockctl.request.duration          histogram        s           engine, op, error.type
//
// All of these attributes have the prefix "lockctl." except error.type, which is present only on failure.
// Object names are not metric attributes, because their cardinality is unbounded. The group attribute
// aggregates names instead; see [Options.Group].
package oteltrace

import (
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockctl/lockctl/internal/format/namegroup"
	"github.com/lockctl/lockctl/recipes"
)

const scope = "github.com/lockctl/lockctl/telemetry/oteltrace"

// Options configure where spans and metrics are reported. A nil *Options selects all defaults.
type Options struct {
	// TracerProvider defaults to the global provider. To disable spans, use the provider in package
	// go.opentelemetry.io/otel/trace/noop.
	TracerProvider trace.TracerProvider
	// MeterProvider defaults to the global provider. To disable metrics, use the provider in package
	// go.opentelemetry.io/otel/metric/noop.
	MeterProvider metric.MeterProvider
	// Group maps an object name to the metric attribute lockctl.group. It must always return the same group
	// for the same name. The first 100 groups are reported separately, and the rest as "other". By default,
	// the group is the name up to its first "/", such as "jobs/" for "jobs/daily", or "/" if it has none.
	Group func(name string) string
}

// New returns a trace that reports to the configured providers. Several clients can share it. If a provider
// rejects an instrument, the error goes to OpenTelemetry's error handler and the instrument does nothing.
func New(opts *Options) *recipes.Trace {
	var o Options
	if opts != nil {
		o = *opts
	}
	if o.TracerProvider == nil {
		o.TracerProvider = otel.GetTracerProvider()
	}
	if o.MeterProvider == nil {
		o.MeterProvider = otel.GetMeterProvider()
	}
	s := &spans{tracer: o.TracerProvider.Tracer(scope)}
	m := &metrics{groups: namegroup.Groups{By: o.Group}, instruments: newInstruments(o.MeterProvider.Meter(scope))}
	// The metrics come first, so that they are already recorded when a span ends.
	return recipes.JoinTraces(
		&recipes.Trace{
			Waiting: m.waiting, Granted: m.granted, GaveUp: m.gaveUp, Released: m.released, Lost: m.lost,
			TickEnded: m.tickEnded, Decided: m.decided,
			SessionOpened: m.sessionOpened, SessionRenewed: m.sessionRenewed, SessionEnded: m.sessionEnded, TTLChanged: m.ttlChanged,
			Requested: m.requested,
		},
		&recipes.Trace{
			Granted: s.granted, GaveUp: s.gaveUp, Released: s.released, Lost: s.lost,
			TickStarted: s.tickStarted, TickEnded: s.tickEnded,
		},
	)
}
