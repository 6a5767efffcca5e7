package metrics

import (
	"maps"
	"slices"
	"time"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// Values of the state label for elections and jobs, in addition to the outcomes in package job.
const (
	electionLed        = "led"
	electionLeaderless = "leaderless" // it has candidates, but no leader
	electionDeserted   = "deserted"   // all of its candidates have left

	jobNeverRun = "none" // the job has never run
)

// A groupKey identifies the objects that are aggregated into one time series.
type groupKey struct {
	backend string
	kind    recipes.Kind
	group   string // the name group
}

// A groupState holds the gauges of a group. Durations and times are those of the group's worst object.
type groupState struct {
	objects       int
	held, waiting int            // held locks, and their waiters
	states        map[string]int // elections by state, jobs by last outcome, or queue items by state

	hold, wait time.Duration // the longest current hold and wait
	age        time.Duration // of the oldest item
	overdue    time.Duration // of the most overdue tick
	used       float64       // the ratio of the fullest object; 0 if unknown
	completed  time.Time     // the earliest of the jobs' last completed ticks; zero if there is none
}

// A scrape is a copy of everything that the gauges are computed from, so that they are computed without a lock.
type scrape struct {
	objects  []*live.Snapshot
	groups   []groupKey
	deserted []desertion
	backends []live.Backend
}

func (c *Counters) scrape(m *live.Model) (s scrape) {
	m.View(func(tx live.Tx) {
		s = scrape{tx.All(), slices.Collect(maps.Keys(c.seen)), slices.Collect(maps.Values(c.deserted)), tx.Backends()}
	})
	return s
}

// aggregate computes the state of each group.
func (c *Counters) aggregate(all scrape, now time.Time) map[groupKey]*groupState {
	groups := map[groupKey]*groupState{}
	for _, key := range all.groups {
		groups[key] = &groupState{states: map[string]int{}}
	}
	synced := map[string]time.Time{}
	for _, b := range all.backends {
		synced[b.Name] = b.Since
	}
	for _, s := range all.objects {
		if !s.Object.Gone() {
			group := groups[c.key(s.Backend.Name, &s.Object)]
			live.Recover(func() bool { group.add(&s.Object, synced[s.Backend.Name], now); return true }, func(string) bool { return false })
		}
	}
	for _, d := range all.deserted {
		if now.Sub(d.since) < desertedFor {
			groups[d.groupKey].states[electionDeserted]++
		}
	}
	return groups
}

// add counts an object. synced is when the console last read the object's backend in full.
func (g *groupState) add(o *recipes.Object, synced, now time.Time) {
	g.objects++
	if usage, known := o.Usage(); known {
		g.used = max(g.used, usage.Ratio())
	}
	switch {
	case o.Kind == recipes.KindElection:
		state := electionLeaderless
		if _, led := election.LeaderOf(*o); led {
			state = electionLed
		}
		g.states[state]++
	case o.Kind == recipes.KindJob:
		g.addJob(*o, now)
	case o.Kind == recipes.KindQueue:
		g.addItems(o.State, now)
	case live.IsLock(o.Kind):
		g.held += min(1, o.Holding)
		g.waiting += len(o.Waiters())
		for _, since := range o.HoldingSince {
			if since.IsZero() { // the console would have seen a later acquisition, so this is a lower bound
				since = synced
			}
			g.hold = max(g.hold, elapsed(since, now))
		}
		for i := range o.Waiters() {
			g.wait = max(g.wait, elapsed(o.Entries[o.Holding+i].Since, now))
		}
	}
}

func (g *groupState) addJob(o recipes.Object, now time.Time) {
	s, err := job.StateOf(o)
	if err != nil {
		return // the stored state is malformed
	}
	outcome := jobNeverRun
	if s.Last != nil {
		outcome = string(s.Last.Outcome)
	}
	g.states[outcome]++
	g.overdue = max(g.overdue, elapsed(s.Due(), now))
	if !s.Completed.IsZero() && (g.completed.IsZero() || s.Completed.Before(g.completed)) {
		g.completed = s.Completed
	}
}

func (g *groupState) addItems(state recipes.State, now time.Time) {
	s, _ := state.(recipes.QueueState)
	for state, n := range s.Omitted {
		g.states[string(state)] += n
	}
	for _, item := range s.Items {
		state := item.State(now)
		g.states[string(state)]++
		if state == recipes.ItemReady || state == recipes.ItemTaken {
			since := item.At
			if item.Due.After(since) {
				since = item.Due
			}
			g.age = max(g.age, elapsed(since, now))
		}
	}
}

// elapsed returns the time since t. It returns 0 if t is zero, or in the future because of clock skew.
func elapsed(t, now time.Time) time.Duration {
	if t.IsZero() {
		return 0
	}
	return max(now.Sub(t), 0)
}
