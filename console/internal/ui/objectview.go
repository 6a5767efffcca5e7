package ui

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxHosts = 3        // member hosts in a group's row
	maxValue = 16 << 10 // characters of a register's or an item's value on its page
)

// An objectView is an object at one point in time. It decodes the object's state once, for use by all templates.
type objectView struct {
	recipes.Object
	now     time.Time
	summary func() safeText // the state in one line

	job        job.State       // zero if the stored state is malformed
	limiter    ratelimit.State // zero if the stored state is malformed
	leader     election.Leader
	hasLeader  bool
	itemCounts []int // a queue's items by state, in the order of itemStates
}

func newObjectView(o recipes.Object, now time.Time) objectView {
	v := objectView{Object: o, now: now}
	v.summary = sync.OnceValue(func() safeText { return newText(human.Summary(o, now)) })
	switch v.Kind {
	case recipes.KindJob:
		if s, err := job.StateOf(v.Object); err == nil {
			v.job = s
		}
	case recipes.KindLimiter:
		if s, err := ratelimit.StateOf(v.Object); err == nil {
			v.limiter = s
		}
	case recipes.KindElection:
		v.leader, v.hasLeader = election.LeaderOf(v.Object)
	case recipes.KindQueue:
		counts := v.backlog().Count(now)
		for _, state := range itemStates() {
			v.itemCounts = append(v.itemCounts, counts[state])
		}
	}
	return v
}

// family returns the family of the object's kind, which selects the layout.
func (v objectView) family() recipes.Kind { return v.Kind.Family() }

// isJob reports whether the object is a job with a valid stored state.
func (v objectView) isJob() bool { return v.job.Schedule != "" }

// stateWord returns the state as one word, which is also used in CSS classes.
func (v objectView) stateWord() string {
	switch {
	case v.isJob():
		return string(newJobStatus(v.job).state)
	case v.Kind == recipes.KindElection && !v.hasLeader:
		return "leaderless"
	}
	return statejson.Status(v.Object)
}

// stateLabel returns the state for display.
func (v objectView) stateLabel() string {
	if v.Kind != recipes.KindElection {
		return v.stateWord()
	}
	if v.hasLeader {
		return "has leader"
	}
	return "no leader"
}

// firstOwner returns the owner of the first entry, which must exist.
func (v objectView) firstOwner() ownerView { return entryOwner(v.Entries[0]) }

// otherHolders returns the number of holders besides the first.
func (v objectView) otherHolders() int { return v.Holding - 1 }

func (v objectView) shared() bool { return len(v.Entries) > 0 && v.Entries[0].Shared }

// leaderValue returns the value that an election's leader has published.
func (v objectView) leaderValue() safeText { return newText(v.leader.Value) }

// permits returns a semaphore's held permits out of its limit. Total is 0 if no limit is stored.
func (v objectView) permits() meter {
	m := meter{}
	if s, ok := v.State.(recipes.SemaphoreState); ok {
		m.Total = s.Limit
	}
	for _, e := range v.Holders() {
		m.Value += e.Permits
	}
	return m
}

// latchProgress returns how far a latch has been counted down.
func (v objectView) latchProgress() meter {
	s, _ := v.State.(recipes.LatchState)
	return meter{Value: s.Count - s.Left, Total: s.Count}
}

func (v objectView) open() bool { return v.stateWord() == "open" }

// roundProgress returns how many of a double barrier's participants are still in the current round.
func (v objectView) roundProgress() meter {
	s, _ := v.State.(recipes.DoubleBarrierState)
	return meter{Value: v.Holding, Total: s.Count}
}

// hosts returns the distinct hosts of a group's first maxHosts members.
func (v objectView) hosts() []safeText {
	var hosts []safeText
	for _, e := range v.Entries[:min(maxHosts, len(v.Entries))] {
		if host := newText(e.Owner.Host); !host.empty() && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

func (v objectView) items() []*recipes.ItemInfo {
	return v.backlog().Items
}

// backlog returns a queue's listed and omitted items, without its pause.
func (v objectView) backlog() recipes.QueueState {
	s, _ := v.State.(recipes.QueueState)
	s.Pause = nil
	return s
}

// pause returns a queue's pause, or nil if the queue is not paused.
func (v objectView) pause() *recipes.QueuePause {
	if s, _ := v.State.(recipes.QueueState); s.Paused(v.now) {
		return s.Pause
	}
	return nil
}

// itemSummary summarizes a queue's items, without mentioning a pause.
func (v objectView) itemSummary() safeText {
	return newText(human.Summary(recipes.Object{Kind: v.Kind, State: v.backlog()}, v.now))
}

// itemStates returns the states of a queue's items in display order.
func itemStates() []recipes.ItemState {
	return []recipes.ItemState{recipes.ItemReady, recipes.ItemDelayed, recipes.ItemTaken, recipes.ItemDead}
}

// itemSegments divides a bar among the states of a queue's items.
func (v objectView) itemSegments() []barSegment {
	var classes []string
	for _, state := range itemStates() {
		classes = append(classes, string(state))
	}
	return barSegments(classes, v.itemCounts)
}

// value returns the value of a register or counter as one line.
func (v objectView) value() safeText {
	s, _ := v.State.(recipes.RegisterState)
	return newText(s.Value)
}

// document returns a register's value, indented and truncated to maxValue characters.
func (v objectView) document() string {
	s, _ := v.State.(recipes.RegisterState)
	lines := strings.Split(string(termtext.IndentJSON(s.Value, utf8.UTFMax*(maxValue+1))), "\n")
	for i, line := range lines {
		lines[i] = termtext.Escape(line)
	}
	return human.Clip(strings.Join(lines, "\n"), maxValue)
}

// keys returns the keys for which a Once has recorded a result.
func (v objectView) keys() []string {
	if s := v.once(); s.Retention == 0 { // otherwise the list is incomplete
		return s.Keys
	}
	return nil
}

// once returns the state of a Once, or the zero value.
func (v objectView) once() recipes.OnceState {
	s, _ := v.State.(recipes.OnceState)
	return s
}

// written returns the author, time and version of the stored state.
func (v objectView) written() recipes.Written {
	w, _ := recipes.WrittenOf(v.State)
	return w
}

// round returns the number of a double barrier's latest round.
func (v objectView) round() string {
	s, _ := v.State.(recipes.DoubleBarrierState)
	return fmt.Sprint(s.Round)
}
