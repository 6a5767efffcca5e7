package ui

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxHosts = 3        // of a group's members that a row names
	maxValue = 16 << 10 // characters of a register's value that its page shows
)

// An objectView is an object as it looks at one moment. What has to be read for that is read once.
type objectView struct {
	recipes.Object
	now     time.Time
	summary func() safeText // the state in a line

	job     job.State       // what is known of a job; nothing if what is stored can't be read
	limiter ratelimit.State // the same of a limiter
	leader  election.Leader // of an election
	led     bool            // there is a leader
	tally   []int           // how many items of a queue are in each of itemStates
}

func newObjectView(o recipes.Object, now time.Time) objectView {
	v := objectView{Object: o, now: now}
	v.summary = sync.OnceValue(func() safeText { return newText(statejson.Summary(o, now)) })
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
		v.leader, v.led = election.LeaderOf(v.Object)
	case recipes.KindQueue:
		counts := recipes.QueueState{Items: v.items()}.Count(now)
		for _, state := range itemStates() {
			v.tally = append(v.tally, counts[state])
		}
	}
	return v
}

// family is the kind as far as the layout goes.
func (v objectView) family() recipes.Kind { return v.Kind.Family() }

// word is the state in a word.
func (v objectView) word() string { return statejson.Word(v.Object) }

// label is the state as people say it.
func (v objectView) label() string {
	if v.Kind != recipes.KindElection {
		return v.word()
	}
	if v.led {
		return "has leader"
	}
	return "no leader"
}

// head is who holds the lock, or is the first in line for it.
func (v objectView) head() ownerView { return ownerOf(v.Entries[0]) }

// more is how many others hold it too.
func (v objectView) more() int { return v.Holding - 1 }

func (v objectView) shared() bool { return len(v.Entries) > 0 && v.Entries[0].Shared }

// proclaimed is what the leader of an election has said.
func (v objectView) proclaimed() safeText { return newText(v.leader.Value) }

// permits are those of a semaphore that are held, of all. It has no whole if there is no
// limit.
func (v objectView) permits() meter {
	m := meter{}
	if s, ok := v.State.(recipes.SemaphoreState); ok {
		m.Whole = s.Limit
	}
	for _, e := range v.Holders() {
		m.Full += e.Permits
	}
	return m
}

// counted is how far a latch was counted down.
func (v objectView) counted() meter {
	s, _ := v.State.(recipes.LatchState)
	return meter{Full: s.Count - s.Left, Whole: s.Count}
}

func (v objectView) open() bool { return v.word() == "open" }

// inside is how many of a round are inside.
func (v objectView) inside() meter {
	s, _ := v.State.(recipes.DoubleBarrierState)
	return meter{Full: v.Holding, Whole: s.Count}
}

// hosts are some of the members' hosts.
func (v objectView) hosts() []safeText {
	var hosts []safeText
	for _, e := range v.Entries[:min(maxHosts, len(v.Entries))] {
		if host := newText(e.Owner.Host); !host.empty() && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// items are those of a queue.
func (v objectView) items() []*recipes.ItemInfo {
	s, _ := v.State.(recipes.QueueState)
	return s.Items
}

// pause is that of a queue, nil if it is not paused.
func (v objectView) pause() *recipes.QueuePause {
	if s, _ := v.State.(recipes.QueueState); s.Paused(v.now) {
		return s.Pause
	}
	return nil
}

// stocked is the summary of a queue's items.
func (v objectView) stocked() safeText {
	return newText(statejson.Summary(recipes.Object{Kind: v.Kind, State: recipes.QueueState{Items: v.items()}}, v.now))
}

// itemStates are the states of a queue's items, in the order in which they are shown.
func itemStates() []recipes.ItemState {
	return []recipes.ItemState{recipes.ItemReady, recipes.ItemDelayed, recipes.ItemTaken, recipes.ItemDead}
}

// stock divides a bar among the states of a queue's items.
func (v objectView) stock() []barSegment {
	var classes []string
	for _, state := range itemStates() {
		classes = append(classes, string(state))
	}
	return barSegments(classes, v.tally)
}

// value is what a register or a counter has, in one line.
func (v objectView) value() safeText {
	s, _ := v.State.(recipes.RegisterState)
	return newText(s.Value)
}

// document is what a register has, laid out to be read: as much of it as its page shows.
func (v objectView) document() string {
	s, _ := v.State.(recipes.RegisterState)
	lines := strings.Split(string(termtext.Layout(s.Value, utf8.UTFMax*(maxValue+1))), "\n")
	for i, line := range lines {
		lines[i] = termtext.Escape(line)
	}
	return human.Clip(strings.Join(lines, "\n"), maxValue)
}

// keys are those of a Once whose results are recorded.
func (v objectView) keys() []string {
	s, _ := v.State.(recipes.OnceState)
	return s.Keys
}

// written says who wrote what is stored.
func (v objectView) written() recipes.Written {
	w, _ := recipes.WrittenOf(v.State)
	return w
}

// round is the number of a double barrier's latest round.
func (v objectView) round() string {
	s, _ := v.State.(recipes.DoubleBarrierState)
	return fmt.Sprint(s.Round)
}
