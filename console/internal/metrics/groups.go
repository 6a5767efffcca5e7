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

// The states that elections and jobs are counted by, beside the outcomes of package job.
const (
	electionLed        = "led"
	electionLeaderless = "leaderless" // there are candidates
	electionDeserted   = "deserted"   // there are none any more

	jobNew = "none" // nothing was run yet
)

// A groupKey is what objects have in common that are counted together.
type groupKey struct {
	backend string
	kind    recipes.Kind
	group   string // of names
}

// A groupState is how the objects of a group are at one moment. Where there is one figure for all of them it is
// that of the worst.
type groupState struct {
	objects       int
	held, waiting int            // locks, and those who wait for them
	states        map[string]int // elections, jobs by their last outcome, or items of queues

	hold, wait time.Duration // the longest that lasts
	age        time.Duration // of the oldest item
	late       time.Duration // the tick that should have begun before all others
	completed  time.Time     // the latest tick of the job for which that is the longest ago; zero if none was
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
	for _, s := range all.objects {
		if !s.Object.Gone() {
			group := groups[c.key(s.Backend.Name, &s.Object)]
			live.Recover(func() bool { group.add(&s.Object, now); return true }, func(string) bool { return false })
		}
	}
	for _, d := range all.deserted {
		if now.Sub(d.since) < desertedFor {
			groups[d.groupKey].states[electionDeserted]++
		}
	}
	return groups
}

// add counts an object.
func (g *groupState) add(o *recipes.Object, now time.Time) {
	g.objects++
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
			g.hold = max(g.hold, ago(since, now))
		}
		for i := range o.Waiters() {
			g.wait = max(g.wait, ago(o.Entries[o.Holding+i].Since, now))
		}
	}
}

func (g *groupState) addJob(o recipes.Object, now time.Time) {
	s, err := job.StateOf(o)
	if err != nil {
		return // what is stored is not a job's
	}
	outcome := jobNew
	if s.Last != nil {
		outcome = string(s.Last.Outcome)
	}
	g.states[outcome]++
	g.late = max(g.late, ago(s.Next, now))
	if !s.Completed.IsZero() && (g.completed.IsZero() || s.Completed.Before(g.completed)) {
		g.completed = s.Completed
	}
}

func (g *groupState) addItems(state recipes.State, now time.Time) {
	s, _ := state.(recipes.QueueState)
	for _, item := range s.Items {
		state := item.State(now)
		g.states[string(state)]++
		if state == recipes.ItemReady || state == recipes.ItemTaken {
			since := item.At
			if item.Due.After(since) {
				since = item.Due
			}
			g.age = max(g.age, ago(since, now))
		}
	}
}

// ago is how long a moment has passed. One that is to come, by a clock that is ahead, is now.
func ago(t, now time.Time) time.Duration {
	if t.IsZero() {
		return 0
	}
	return max(now.Sub(t), 0)
}
