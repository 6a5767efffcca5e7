package console

import (
	"time"

	"github.com/labstack/echo/v4"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// metrics makes the handler of /metrics, which compresses by itself.
func (c *Console) metrics() echo.HandlerFunc {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		newFleet(c), c.judge, c.hub.counters.holds, c.hub.counters.tokens,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return echo.WrapHandler(promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		Registry: registry, EnableOpenMetrics: true, ErrorHandling: promhttp.ContinueOnError,
	}))
}

// groupLabels are those of all metrics that are about objects.
var groupLabels = []string{"backend", "kind", "group"}

// A fleet tells Prometheus how the objects of all backends are.
type fleet struct {
	console *Console

	objects, held, waiters, longestHold, longestWait *prometheus.Desc
	elections, jobs, jobCompleted, jobLate           *prometheus.Desc
	items, oldestItem                                *prometheus.Desc
	up, seen, recorded, viewers, info                *prometheus.Desc
}

func newFleet(c *Console) *fleet {
	about := func(name, help string, more ...string) *prometheus.Desc {
		return prometheus.NewDesc("lockctl_fleet_"+name, help, append(groupLabels[:len(groupLabels):len(groupLabels)], more...), nil)
	}
	return &fleet{
		console: c,

		objects:     about("objects", "Number of objects."),
		held:        about("locks_held", "Number of held locks, excluding elections and jobs."),
		waiters:     about("lock_waiters", "Number of lock waiters, excluding elections and jobs. Always 0 on lease stores, which do not track waiters."),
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

		up: prometheus.NewDesc("lockctl_fleet_backend_up",
			"Whether the backend is reachable (1) or not (0). The backend's object gauges are omitted while it is unreachable.", groupLabels[:1], nil),
		seen: prometheus.NewDesc("lockctl_fleet_backend_last_seen_timestamp_seconds",
			"Unix time when the backend was last reachable, or 0 if it has never been reached.", groupLabels[:1], nil),
		recorded: prometheus.NewDesc("lockctl_console_recorded",
			"Whether the backend's events can be written to the history database (1) or not (0). Absent if history is disabled.", groupLabels[:1], nil),
		viewers: prometheus.NewDesc("lockctl_console_viewers", "Number of clients connected to the console's live update stream.", nil, nil),
		info:    prometheus.NewDesc("lockctl_console_info", "Always 1. The version label contains the console's version.", []string{"version"}, nil),
	}
}

// Describe implements prometheus.Collector.
func (f *fleet) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		f.objects, f.held, f.waiters, f.longestHold, f.longestWait, f.elections, f.jobs, f.jobCompleted, f.jobLate,
		f.items, f.oldestItem, f.up, f.seen, f.recorded, f.viewers, f.info,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (f *fleet) Collect(ch chan<- prometheus.Metric) {
	now := f.console.hub.now()
	all := f.console.hub.scrape()
	live := map[string]bool{}
	for _, b := range all.backends {
		live[b.Name] = b.State == stateLive
		f.sendBackend(ch, b, now)
	}
	for key, group := range all.count(now) {
		if live[key.backend] {
			f.send(ch, key, group)
		}
	}
	for _, w := range f.console.writers {
		works := 0.0
		if w.works.Load() && recordProblem(f.console.opts.Record) == nil {
			works = 1
		}
		gauge(ch, f.recorded, works, w.backend.Name)
	}
	viewers, _ := f.console.following()
	gauge(ch, f.viewers, float64(viewers))
	gauge(ch, f.info, 1, f.console.opts.Version)
}

func (f *fleet) sendBackend(ch chan<- prometheus.Metric, b backendView, now time.Time) {
	up, seen := 0.0, time.Time{}
	switch {
	case b.State == stateLive:
		up, seen = 1, now
	case b.Known:
		seen = b.Since
	}
	gauge(ch, f.up, up, b.Name)
	gauge(ch, f.seen, unix(seen), b.Name)
}

// send sends the figures that a group of that kind has.
func (f *fleet) send(ch chan<- prometheus.Metric, key groupKey, c *groupState) {
	labels := key.labels()
	by := func(desc *prometheus.Desc, states ...string) {
		for _, s := range states {
			gauge(ch, desc, float64(c.states[s]), key.labels(s)...)
		}
	}
	gauge(ch, f.objects, float64(c.objects), labels...)
	switch {
	case key.kind == recipes.KindElection:
		by(f.elections, electionLed, electionLeaderless, electionDeserted)
	case key.kind == recipes.KindJob:
		by(f.jobs, jobNew, string(job.Completed), string(job.Failed), string(job.Abandoned))
		gauge(ch, f.jobLate, c.late.Seconds(), labels...)
		if !c.completed.IsZero() {
			gauge(ch, f.jobCompleted, unix(c.completed), labels...)
		}
	case key.kind == recipes.KindQueue:
		by(f.items, string(recipes.ItemReady), string(recipes.ItemDelayed), string(recipes.ItemTaken), string(recipes.ItemDead))
		gauge(ch, f.oldestItem, c.age.Seconds(), labels...)
	case isLock(key.kind):
		gauge(ch, f.held, float64(c.held), labels...)
		gauge(ch, f.waiters, float64(c.waiting), labels...)
		gauge(ch, f.longestHold, c.hold.Seconds(), labels...)
		gauge(ch, f.longestWait, c.wait.Seconds(), labels...)
	}
}

func gauge(ch chan<- prometheus.Metric, desc *prometheus.Desc, value float64, labels ...string) {
	ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
}

// unix is a time as metrics have it, 0 for none.
func unix(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.UnixMilli()) / 1e3
}
