// Package metrics exports the live model and the current problems to Prometheus.
//
// Gauges are computed from the model on each scrape. Counters and histograms are updated by [Counters.OnChange], which
// the model's watchers call.
package metrics

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// Config lists the sources of the metrics.
type Config struct {
	Model    *live.Model
	Counters *Counters
	Alerts   *alerts.Evaluator
	Rules    []problems.Rule
	Version  string
	Viewers  func() int // the number of clients of the update stream
	Writers  map[string]*history.Writer
	Extra    prometheus.Gatherer // optional
}

// Handler returns the handler for /metrics. It compresses its own responses.
func Handler(config Config) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		newCollector(config), config.Counters.holds, config.Counters.tokens,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	all := prometheus.Gatherers{registry}
	if config.Extra != nil {
		all = append(all, config.Extra)
	}
	return promhttp.HandlerFor(all, promhttp.HandlerOpts{
		Registry: registry, EnableOpenMetrics: true, ErrorHandling: promhttp.ContinueOnError,
	})
}

// groupLabels are the labels of all metrics about objects.
var groupLabels = []string{"backend", "kind", "group"}

// A collector computes the gauges.
type collector struct {
	Config

	objects, held, waiters, longestHold, longestWait *prometheus.Desc
	elections, jobs, jobCompleted, jobLate           *prometheus.Desc
	items, oldestItem, used                          *prometheus.Desc
	up, seen, recorded, viewers, info, problems      *prometheus.Desc
}

func newCollector(config Config) *collector {
	about := func(name, help string, more ...string) *prometheus.Desc {
		return prometheus.NewDesc("lockctl_fleet_"+name, help, append(groupLabels[:len(groupLabels):len(groupLabels)], more...), nil)
	}
	return &collector{
		Config: config,

		objects:     about("objects", "Number of objects."),
		held:        about("locks_held", "Number of held locks, excluding elections and jobs."),
		waiters:     about("lock_waiters", "Number of lock waiters, excluding elections and jobs. Always 0 on a backend without a wait queue."),
		longestHold: about("lock_longest_hold_seconds", "Age of the oldest current hold in the group, or 0 if no lock is held."),
		longestWait: about("lock_longest_wait_seconds", "Longest current wait for a lock in the group, by the waiter's clock, or 0 if no waiters are known."),
		elections: about("elections", "Number of elections by state: led (has a leader), leaderless (has only candidates) or deserted (lost its last candidate within the past day).",
			"state"),
		jobs:         about("jobs", "Number of jobs by the outcome of their last finished attempt. The outcome is none if no attempt has finished.", "outcome"),
		jobCompleted: about("job_last_completed_tick_timestamp_seconds", "Unix time of a job's last completed tick. The oldest value among the group's jobs is reported."),
		jobLate:      about("job_late_seconds", "Time since the most overdue tick in the group should have started, or 0 if no job is late."),
		items:        about("queue_items", "Number of work queue items by state. The state dead counts dead letters.", "state"),
		oldestItem: about("queue_oldest_item_age_seconds",
			"Time since the oldest unfinished item in the group's queues became due, or 0 if there is none."),
		used: about("capacity_used_ratio", "Used fraction of the size limit of the group's fullest queue, Once, session or rate limiter. Absent if unknown."),

		up: prometheus.NewDesc("lockctl_fleet_backend_up",
			"Whether the backend is reachable (1) or not (0). The backend's object gauges are omitted while it is unreachable.", groupLabels[:1], nil),
		seen: prometheus.NewDesc("lockctl_fleet_backend_last_seen_timestamp_seconds",
			"Unix time when the backend was last reachable, or 0 if it has never been reached.", groupLabels[:1], nil),
		recorded: prometheus.NewDesc("lockctl_console_recorded",
			"Whether the backend's events can be written to the history database (1) or not (0). Absent if history is disabled.", groupLabels[:1], nil),
		viewers: prometheus.NewDesc("lockctl_console_viewers", "Number of clients connected to the console's live update stream.", nil, nil),
		info:    prometheus.NewDesc("lockctl_console_info", "Always 1. The version label contains the console's version.", []string{"version"}, nil),
		problems: prometheus.NewDesc("lockctl_problems",
			"Number of unacknowledged problems by rule. To list them, use /api/problems or \"lockctl problems --console\".",
			[]string{"backend", "rule", "severity"}, nil),
	}
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		c.objects, c.held, c.waiters, c.longestHold, c.longestWait, c.elections, c.jobs, c.jobCompleted, c.jobLate,
		c.items, c.oldestItem, c.used, c.up, c.seen, c.recorded, c.viewers, c.info, c.problems,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	now, all := c.Model.Now(), c.Counters.scrape(c.Model)
	isLive := map[string]bool{}
	for _, b := range all.backends {
		isLive[b.Name] = b.State == live.StateLive
		c.sendBackend(ch, b, now)
	}
	for key, group := range c.Counters.aggregate(all, now) {
		if isLive[key.backend] {
			c.send(ch, key, group)
		}
	}
	for _, w := range c.Writers {
		if w.Healthy() {
			gauge(ch, c.recorded, 1, w.Backend)
		} else if w.Client != nil {
			gauge(ch, c.recorded, 0, w.Backend)
		}
	}
	c.sendProblems(ch)
	gauge(ch, c.viewers, float64(c.Viewers()))
	gauge(ch, c.info, 1, c.Version)
}

// sendProblems counts the unacknowledged problems. It reports 0 for a rule only if the rule has been fully evaluated.
func (c *collector) sendProblems(ch chan<- prometheus.Metric) {
	type series struct{ backend, rule, severity string }
	counts, assessment := map[series]int{}, c.Alerts.Assess()
	for _, backend := range c.Model.BackendNames() {
		for _, r := range c.Rules {
			if !r.Off && assessment.Complete(backend, r) {
				counts[series{backend, r.ID, string(r.Severity)}] = 0
			}
		}
	}
	for _, p := range assessment.Problems {
		if p.Acknowledged == nil {
			counts[series{p.Backend, p.Rule, string(p.Severity)}]++
		}
	}
	for s, n := range counts {
		gauge(ch, c.problems, float64(n), s.backend, s.rule, s.severity)
	}
}

func (c *collector) sendBackend(ch chan<- prometheus.Metric, b live.Backend, now time.Time) {
	up, seen := 0.0, time.Time{}
	switch {
	case b.State == live.StateLive:
		up, seen = 1, now
	case b.Synced:
		seen = b.Since
	}
	gauge(ch, c.up, up, b.Name)
	gauge(ch, c.seen, unix(seen), b.Name)
}

// send sends the gauges that apply to a group's kind.
func (c *collector) send(ch chan<- prometheus.Metric, key groupKey, g *groupState) {
	labels := key.labels()
	by := func(desc *prometheus.Desc, states ...string) {
		for _, s := range states {
			gauge(ch, desc, float64(g.states[s]), key.labels(s)...)
		}
	}
	gauge(ch, c.objects, float64(g.objects), labels...)
	if g.used > 0 {
		gauge(ch, c.used, g.used, labels...)
	}
	switch {
	case key.kind == recipes.KindElection:
		by(c.elections, electionLed, electionLeaderless, electionDeserted)
	case key.kind == recipes.KindJob:
		by(c.jobs, jobNeverRun, string(job.Completed), string(job.Failed), string(job.Abandoned))
		gauge(ch, c.jobLate, g.overdue.Seconds(), labels...)
		if !g.completed.IsZero() {
			gauge(ch, c.jobCompleted, unix(g.completed), labels...)
		}
	case key.kind == recipes.KindQueue:
		by(c.items, string(recipes.ItemReady), string(recipes.ItemDelayed), string(recipes.ItemTaken), string(recipes.ItemDead))
		gauge(ch, c.oldestItem, g.age.Seconds(), labels...)
	case live.IsLock(key.kind):
		gauge(ch, c.held, float64(g.held), labels...)
		gauge(ch, c.waiters, float64(g.waiting), labels...)
		gauge(ch, c.longestHold, g.hold.Seconds(), labels...)
		gauge(ch, c.longestWait, g.wait.Seconds(), labels...)
	}
}

func gauge(ch chan<- prometheus.Metric, desc *prometheus.Desc, value float64, labels ...string) {
	ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
}

// unix returns t in Unix seconds, or 0 for the zero time.
func unix(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.UnixMilli()) / 1e3
}
