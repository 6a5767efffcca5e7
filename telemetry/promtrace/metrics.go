package promtrace

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockctl/lockctl/internal/format/namegroup"
	"github.com/lockctl/lockctl/telemetry/internal/terms"
)

// metrics holds the collectors of one registry. It caches related series together, because looking up a series by its
// labels costs more than updating it.
type metrics struct {
	groups namegroup.Groups // limits the number of groups across all traces

	waits, holds, ticks, requests *prometheus.HistogramVec
	waiters, held, sessions       *prometheus.GaugeVec
	ttls, targetTTLs              *prometheus.GaugeVec
	losses, decisions, degraded   *prometheus.CounterVec
	sessionLosses, renewals       *prometheus.CounterVec
	locks                         terms.Cache[lockKey, *lockMetrics]
	limiters                      terms.Cache[limiterKey, *limiterMetrics]
	requestSeries                 terms.Cache[requestKey, prometheus.Observer]
}

func newMetrics() *metrics {
	return &metrics{
		groups: namegroup.Groups{By: func(group string) string { return group }},

		waits: histogram("wait_duration_seconds", terms.WorkBounds,
			"Time spent waiting for a lock, leadership or a queue item.", "engine", "kind", "group", "outcome"),
		waiters: gauge("waiters", "Number of calls currently waiting.", "engine", "kind", "group"),
		holds: histogram("hold_duration_seconds", terms.WorkBounds,
			"Time for which a lock, leadership or a queue item was held.", "engine", "kind", "group"),
		held:   gauge("holds", "Number of locks, leaderships and queue items that this process currently holds.", "engine", "kind", "group"),
		losses: counter("holds_lost_total", "Number of holds that were lost instead of released.", "engine", "kind", "group", "reason"),
		ticks: histogram("job_tick_duration_seconds", terms.WorkBounds,
			"Duration of job runs.", "engine", "group", "outcome"),
		decisions: counter("limiter_decisions_total", "Number of rate limiter decisions.", "engine", "group", "outcome"),
		degraded: counter("limiter_degraded_decisions_total",
			"Number of rate limiter decisions made while the backend was unreachable.", "engine", "group"),
		sessions:      gauge("sessions", "Number of open sessions.", "engine"),
		sessionLosses: counter("sessions_lost_total", "Number of lost sessions.", "engine", "reason"),
		renewals:      counter("session_renewals_total", "Number of session and lease renewal attempts.", "engine", "outcome"),
		ttls:          gauge("session_ttl_seconds", "TTL of the session or lease that was last opened or renewed.", "engine"),
		targetTTLs:    gauge("target_ttl_seconds", "TTL that a client with an adaptive TTL currently aims for.", "engine"),
		requests: histogram("request_duration_seconds", terms.RequestBounds,
			"Latency of backend requests.", "engine", "op", "outcome"),
	}
}

const namespace = "lockctl"

func histogram(name string, buckets []float64, help string, labels ...string) *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: namespace, Name: name, Help: help, Buckets: buckets}, labels)
}

func gauge(name, help string, labels ...string) *prometheus.GaugeVec {
	return prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: namespace, Name: name, Help: help}, labels)
}

func counter(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help}, labels)
}

func (m *metrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{
		m.waits, m.waiters, m.holds, m.held, m.losses, m.ticks, m.decisions, m.degraded,
		m.sessions, m.sessionLosses, m.renewals, m.ttls, m.targetTTLs, m.requests,
	}
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.collectors() {
		c.Describe(ch)
	}
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.collectors() {
		c.Collect(ch)
	}
}

type lockKey struct{ engine, kind, group string }

// lockMetrics holds the series for a group of locks, elections or queues.
type lockMetrics struct {
	waiters, held  prometheus.Gauge
	granted, holds prometheus.Observer
	lost           map[string]prometheus.Counter // by reason
}

// lock returns the series for key. It initializes the loss counter for every reason, because Prometheus sees no
// increase in a counter that first appears with the value 1.
func (m *metrics) lock(key lockKey) *lockMetrics {
	return m.locks.Get(key, func(key lockKey) *lockMetrics {
		engine := validUTF8(key.engine)
		l := &lockMetrics{
			waiters: m.waiters.WithLabelValues(engine, key.kind, key.group),
			held:    m.held.WithLabelValues(engine, key.kind, key.group),
			granted: m.waits.WithLabelValues(engine, key.kind, key.group, "granted"),
			holds:   m.holds.WithLabelValues(engine, key.kind, key.group),
			lost:    map[string]prometheus.Counter{},
		}
		for _, reason := range terms.Reasons {
			l.lost[reason] = m.losses.WithLabelValues(engine, key.kind, key.group, reason)
		}
		return l
	})
}

type limiterKey struct{ engine, group string }

// limiterMetrics holds the series for a group of rate limiters.
type limiterMetrics struct{ admitted, refused, shadowRefused, failed, degraded prometheus.Counter }

func (m *metrics) limiter(key limiterKey) *limiterMetrics {
	return m.limiters.Get(key, func(key limiterKey) *limiterMetrics {
		engine := validUTF8(key.engine)
		return &limiterMetrics{
			admitted:      m.decisions.WithLabelValues(engine, key.group, "admitted"),
			refused:       m.decisions.WithLabelValues(engine, key.group, "refused"),
			shadowRefused: m.decisions.WithLabelValues(engine, key.group, "shadow_refused"),
			failed:        m.decisions.WithLabelValues(engine, key.group, "failed"),
			degraded:      m.degraded.WithLabelValues(engine, key.group),
		}
	})
}

type requestKey struct{ engine, op, outcome string }

func (m *metrics) request(key requestKey) prometheus.Observer {
	return m.requestSeries.Get(key, func(key requestKey) prometheus.Observer {
		return m.requests.WithLabelValues(validUTF8(key.engine), validUTF8(key.op), key.outcome)
	})
}

// validUTF8 returns a label value that Prometheus accepts. Third-party drivers can have any name.
func validUTF8(label string) string { return strings.ToValidUTF8(label, "\uFFFD") }
