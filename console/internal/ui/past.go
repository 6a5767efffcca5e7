package ui

import (
	"fmt"
	"slices"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxPastHolds = 128 // completed holds in the statistics
	// maxUncertainty is how far apart the bounds of a recorded duration may be. It admits the holds of a store that is
	// polled, but not those that started or ended while no console was recording.
	maxUncertainty = 5 * time.Second
)

// A pastVersion changes whenever the past of a lock, an election or a job may look different.
type pastVersion struct {
	kind       recipes.Kind
	holds      int
	unseen     bool
	free       bool
	leaderless bool
	revision   uint64 // of a job, whose runs are in its state, and of an election without a leader
}

func newPastVersion(o recipes.Object, s *live.Snapshot, unseen bool) pastVersion {
	v := pastVersion{kind: o.Kind, holds: s.Activity.Holds.Count, unseen: unseen, free: o.Holding == 0 && !s.Stale && !unseen}
	if o.Kind == recipes.KindElection && !s.Stale {
		_, hasLeader := election.LeaderOf(o)
		v.leaderless = !hasLeader
	}
	if o.Kind == recipes.KindJob || v.leaderless {
		v.revision = s.Revision
	}
	return v
}

// pastModel is the data of what follows the current state of a lock or an election.
type pastModel struct {
	Kind       recipes.Kind
	Unseen     bool
	LastHolder sentence // nil unless the object is a free lock or an election without a leader
	Holds      live.Holds

	hasHistory  bool
	fromHistory bool // Holds starts with the holds in the history
	historyErr  error
}

// past returns the runs of a job, or the completed holds of another lock. It may read the history database.
func (p *Pages) past(v View, s *live.Snapshot, version pastVersion) templ.Component {
	w := v.Viewer
	if version.kind == recipes.KindJob {
		return jobPast(p.config.Site, v, s, p.Model.Now())
	}
	recorded, err := w.history()
	m := pastModel{Kind: version.kind, Unseen: version.unseen, Holds: s.Activity.Holds, hasHistory: w.History != nil, historyErr: err}
	// The history is read once. The model provides the holds that end later.
	if durations := completedDurations(recorded, w.opened); len(durations) > 0 && len(durations) >= min(w.observed, maxPastHolds) {
		later := min(max(m.Holds.Count-w.observed, 0), len(m.Holds.Recent))
		durations = append(durations, m.Holds.Recent[len(m.Holds.Recent)-later:]...)
		durations = durations[max(len(durations)-maxPastHolds, 0):]
		m.Holds, m.fromHistory = live.Holds{Count: len(durations), Recent: durations}, true
	}
	if version.leaderless {
		m.LastHolder = m.describeLastLeader(w.Leaders, s.Key, recorded)
	} else if last := lastGranted(recorded); version.free && !last.Ended.IsZero() && s.Activity.Holds.Count == w.observed {
		m.LastHolder = describeLastHolder(last)
	}
	return lockPast(m)
}

// completedDurations returns the durations of the holds that had ended by the given time, oldest first.
func completedDurations(holds []recipes.HoldRecord, until time.Time) (durations []time.Duration) {
	for _, h := range slices.Backward(holds) {
		if held := statejson.Held(asWait(h)); held.Known && h.Part == "" && !h.Ended.At.After(until) && held.Most-held.Least <= maxUncertainty {
			durations = append(durations, held.Least+(held.Most-held.Least)/2)
		}
	}
	return durations
}

// lastGranted returns the hold that was granted last, or the zero value. It is not always the one that was requested last.
func lastGranted(holds []recipes.HoldRecord) (last recipes.HoldRecord) {
	for _, h := range holds {
		if asWait(h).Granted.At.After(last.Granted.At) {
			last = h
		}
	}
	return last
}

func describeLastHolder(h recipes.HoldRecord) sentence {
	by := recipes.Entry{Kind: h.Kind, Owner: h.Owner}
	return sentence{}.text("The last recorded holder was ").owner(by).text(", which acquired it ").ago(h.Granted.At).text(".")
}

// describeLastLeader names the last leader that the console observed, or else the last one in the history.
func (m pastModel) describeLastLeader(leaders *live.PastLeaders, key string, recorded []recipes.HoldRecord) (s sentence) {
	if leader, ok := leaders.Get(key); ok {
		return s.text("The last leader was ").process(newOwnerView(leader.Owner)).text(", whose term ended ").ago(leader.Ended).text(".")
	}
	terms := slices.DeleteFunc(slices.Clone(recorded), func(h recipes.HoldRecord) bool {
		return h.Kind != recipes.KindElection || h.Ended.IsZero()
	})
	switch last := lastGranted(terms); {
	case !last.Granted.IsZero() && last.Ended.Exact():
		return s.text("The last recorded leader was ").process(newOwnerView(last.Owner)).text(", whose term ended ").ago(last.Ended.At).text(".")
	case !last.Granted.IsZero():
		return s.text("The last recorded leader was ").process(newOwnerView(last.Owner)).text(", whose term ended no later than ").moment(last.Ended.At).text(".")
	case m.Unseen:
		return nil
	case m.historyErr != nil:
		return s.text("The last leader is unknown, because the history database cannot be read.")
	case m.hasHistory:
		return s.text("The history has no earlier leader.")
	}
	return s.text("The last leader is unknown, because this console has not seen one and does not record history.")
}

// noun returns what a hold of the object is called.
func (m pastModel) noun() string {
	if m.Kind == recipes.KindElection {
		return "term"
	}
	return "hold"
}

func (m pastModel) holdStatsTitle() string { return "Completed " + m.noun() + "s" }

// holdStatsEmpty returns the empty state below holdStatsTitle.
func (m pastModel) holdStatsEmpty() string {
	return fmt.Sprintf("No completed %[1]ss yet. A %[1]s is counted if the console sees it start and end.", m.noun())
}

func (m pastModel) countLabel() string {
	if m.fromHistory {
		return "Recorded"
	}
	return "Observed"
}

// holdStatsNote explains which holds the statistics cover, or returns "" if they cover all.
func (m pastModel) holdStatsNote() string {
	switch kept := len(m.Holds.Recent); {
	case m.historyErr != nil:
		return fmt.Sprintf("Only the %ss that this console has observed are counted, because the history database cannot be read: %s.",
			m.noun(), human.Escape(m.historyErr.Error(), 300))
	case m.fromHistory && kept == maxPastHolds:
		return fmt.Sprintf("The figures are based on the last %d %ss in the history.", kept, m.noun())
	case kept < m.Holds.Count:
		return fmt.Sprintf("The durations are based on the last %d.", kept)
	}
	return ""
}
