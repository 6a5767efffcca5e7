package metrics

import (
	"maps"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/namegroup"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// desertedFor is how long an election is counted after its last candidate has left. It is limited because an election
// that was shut down on purpose looks the same.
const desertedFor = 24 * time.Hour

// Counters accumulates the metrics that depend on individual changes. The model's lock guards its maps, so that a
// scrape sees them at the same revision as the objects.
type Counters struct {
	groups   namegroup.Groups
	holds    *prometheus.HistogramVec
	tokens   *prometheus.CounterVec
	seen     map[groupKey]bool    // all groups so far; the gauges of an empty group are 0, not absent
	deserted map[string]desertion // elections without candidates, by key
}

type desertion struct {
	groupKey
	since time.Time
}

// NewCounters returns counters that start at zero.
func NewCounters() *Counters {
	return &Counters{
		seen: map[groupKey]bool{}, deserted: map[string]desertion{},
		holds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "lockctl_fleet_hold_duration_seconds",
			Help:    "Duration of the holds that the console saw start and end. For elections and jobs, a hold lasts as long as one process leads.",
			Buckets: []float64{.01, .05, .1, .5, 1, 5, 15, 60, 300, 900, 3600, 14400, 86400},
		}, groupLabels),
		tokens: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "lockctl_fleet_limiter_tokens_total",
			Help: "Rate-limit tokens admitted or rejected since the console started. Processes report their counts to the backend about once per period.",
		}, append(groupLabels[:len(groupLabels):len(groupLabels)], "outcome")),
	}
}

// key returns the group of an object.
func (c *Counters) key(backend string, o *recipes.Object) groupKey {
	return groupKey{backend, namegroup.Kind(o.Kind), c.groups.Label(o.Name)}
}

func (k groupKey) labels(more ...string) []string {
	return append([]string{k.backend, string(k.kind), k.group}, more...)
}

// OnChange counts a change. It is meant for [live.Hooks].
func (c *Counters) OnChange(change live.Change) {
	before, after := &change.Before, &change.After
	for _, d := range change.EndedHolds {
		c.holds.WithLabelValues(c.key(change.Backend, before).labels()...).Observe(max(d, 0).Seconds())
	}
	if after.Kind == recipes.KindLimiter && !change.Initial {
		c.countTokens(change.Backend, *before, *after)
	}
	switch {
	case !after.Gone():
		c.seen[c.key(change.Backend, after)] = true
		delete(c.deserted, change.Key)
	case before.Kind == recipes.KindElection && !before.Gone():
		maps.DeleteFunc(c.deserted, func(_ string, d desertion) bool { return change.At.Sub(d.since) > desertedFor })
		if len(c.deserted) < live.MaxRemoved {
			c.deserted[change.Key] = desertion{c.key(change.Backend, before), change.At}
		}
	}
}

// maxTokens exceeds what a limiter can admit or refuse between two writes. A larger increase is malformed data.
const maxTokens = 1 << 40

// countTokens counts the tokens that a limiter admitted and refused between two states.
func (c *Counters) countTokens(backend string, before, after recipes.Object) {
	a, unreadable := ratelimit.StateOf(before)
	b, err := ratelimit.StateOf(after)
	if unreadable != nil || err != nil {
		return
	}
	if b.Admitted < a.Admitted || b.Denied < a.Denied {
		a = ratelimit.State{} // the limiter was recreated
	}
	key := c.key(backend, &after)
	increases := map[string]int64{"admitted": b.Admitted - a.Admitted, "refused": b.Denied - a.Denied}
	if b.Config.Shadow || b.ShadowDenied > 0 {
		increases["shadow_refused"] = b.ShadowDenied - a.ShadowDenied
	}
	for outcome, n := range increases {
		if 0 <= n && n < maxTokens {
			c.tokens.WithLabelValues(key.labels(outcome)...).Add(float64(n))
		}
	}
}
