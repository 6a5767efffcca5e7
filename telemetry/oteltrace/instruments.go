package oteltrace

import (
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"

	"github.com/lockctl/lockctl/telemetry/internal/terms"
)

type instruments struct {
	waits, holds, ticks, requests              metric.Float64Histogram
	waiters, held, sessions                    metric.Int64UpDownCounter
	losses, decisions, sessionLosses, renewals metric.Int64Counter
	ttls, targetTTLs                           metric.Float64Gauge
}

func newInstruments(meter metric.Meter) instruments {
	histogram := func(name, help string, bounds []float64) metric.Float64Histogram {
		h, err := meter.Float64Histogram(name, metric.WithUnit("s"), metric.WithDescription(help), metric.WithExplicitBucketBoundaries(bounds...))
		report(err)
		return h
	}
	upDown := func(name, unit, help string) metric.Int64UpDownCounter {
		c, err := meter.Int64UpDownCounter(name, metric.WithUnit(unit), metric.WithDescription(help))
		report(err)
		return c
	}
	counter := func(name, unit, help string) metric.Int64Counter {
		c, err := meter.Int64Counter(name, metric.WithUnit(unit), metric.WithDescription(help))
		report(err)
		return c
	}
	seconds := func(name, help string) metric.Float64Gauge {
		g, err := meter.Float64Gauge(name, metric.WithUnit("s"), metric.WithDescription(help))
		report(err)
		return g
	}
	return instruments{
		waits:         histogram("lockctl.wait.duration", "Time spent waiting for a lock, leadership or a queue item.", terms.WorkBounds),
		waiters:       upDown("lockctl.waiter.count", "{waiter}", "Number of calls currently waiting."),
		holds:         histogram("lockctl.hold.duration", "Time for which a lock, leadership or a queue item was held.", terms.WorkBounds),
		held:          upDown("lockctl.hold.count", "{hold}", "Number of locks, leaderships and queue items that this process currently holds."),
		losses:        counter("lockctl.hold.losses", "{loss}", "Number of holds that were lost instead of released."),
		ticks:         histogram("lockctl.job.tick.duration", "Duration of job runs.", terms.WorkBounds),
		decisions:     counter("lockctl.limiter.decisions", "{decision}", "Number of rate limiter decisions."),
		sessions:      upDown("lockctl.session.count", "{session}", "Number of open sessions."),
		sessionLosses: counter("lockctl.session.losses", "{loss}", "Number of lost sessions."),
		renewals:      counter("lockctl.session.renewals", "{renewal}", "Number of session and lease renewal attempts."),
		ttls:          seconds("lockctl.session.ttl", "TTL of the session or lease that was last opened or renewed."),
		targetTTLs:    seconds("lockctl.target.ttl", "TTL that a client with an adaptive TTL currently aims for."),
		requests:      histogram("lockctl.request.duration", "Latency of backend requests.", terms.RequestBounds),
	}
}

// report passes an error from creating an instrument to OpenTelemetry's handler. The instrument is still safe to use.
func report(err error) {
	if err != nil {
		otel.Handle(err)
	}
}
