package console

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockctl/lockctl/internal/namegroup"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// desertedFor is how long an election counts after its last candidate has gone: one that somebody has ended
// for good looks the same.
const desertedFor = 24 * time.Hour

// counters are of what happens, for metrics. The hub's mutex guards seen and deserted.
type counters struct {
	groups   namegroup.Groups
	holds    *prometheus.HistogramVec
	tokens   *prometheus.CounterVec
	seen     map[groupKey]bool    // groups that there were: their figures become 0 instead of ending
	deserted map[string]desertion // elections without candidates, by key
}

type desertion struct {
	groupKey
	since time.Time
}

func newCounters() *counters {
	return &counters{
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

// key is the group that an object counts in.
func (c *counters) key(backend string, o *recipes.Object) groupKey {
	return groupKey{backend, namegroup.Kind(o.Kind), c.groups.Of(o.Name)}
}

func (k groupKey) labels(more ...string) []string {
	return append([]string{k.backend, string(k.kind), k.group}, more...)
}

// ended counts holds of a lock that are over.
func (c *counters) ended(backend string, o recipes.Object, holds []time.Duration) {
	for _, d := range holds {
		c.holds.WithLabelValues(c.key(backend, &o).labels()...).Observe(max(d, 0).Seconds())
	}
}

// maxDecided is more than a limiter can admit or refuse between two writes: another program wrote that.
const maxDecided = 1 << 40

// decided counts what a limiter has admitted and refused between two states of it.
func (c *counters) decided(backend string, before, after recipes.Object) {
	a, unreadable := ratelimit.StateOf(before)
	b, err := ratelimit.StateOf(after)
	if unreadable != nil || err != nil {
		return
	}
	if b.Admitted < a.Admitted || b.Denied < a.Denied {
		a = ratelimit.State{} // it was made anew
	}
	key := c.key(backend, &after)
	for outcome, n := range map[string]int64{"admitted": b.Admitted - a.Admitted, "refused": b.Denied - a.Denied} {
		if 0 <= n && n < maxDecided {
			c.tokens.WithLabelValues(key.labels(outcome)...).Add(float64(n))
		}
	}
}

// became notes what there is, and which elections have lost their last candidate.
func (c *counters) became(key, backend string, before, after recipes.Object, now time.Time) {
	switch {
	case !after.Gone():
		c.seen[c.key(backend, &after)] = true
		delete(c.deserted, key)
	case before.Kind == recipes.KindElection && !before.Gone():
		for k, d := range c.deserted {
			if now.Sub(d.since) > desertedFor {
				delete(c.deserted, k)
			}
		}
		if len(c.deserted) < maxGone {
			c.deserted[key] = desertion{c.key(backend, &before), now}
		}
	}
}
