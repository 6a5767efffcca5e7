package election

import (
	"context"
	"fmt"
	"iter"

	"github.com/lockctl/lockctl/recipes"
)

// A State is the status of an election in a [View].
type State int

// The states that an observer can see.
const (
	// Led means that the election has a leader, which View.Leader describes.
	Led State = iota + 1
	// Vacant means that the election has no leader. Candidates may be waiting.
	Vacant
	// Unknown means that the backend is unreachable, so the leader is unknown. The observer keeps retrying.
	Unknown
)

// String implements fmt.Stringer.
func (s State) String() string {
	switch s {
	case Led:
		return "led"
	case Vacant:
		return "vacant"
	case Unknown:
		return "unknown"
	}
	return fmt.Sprintf("State(%d)", int(s))
}

// A View is an observer's snapshot of an election.
type View struct {
	State  State
	Leader Leader // set if State is Led
	Err    error  // the cause, if State is Unknown
}

// Observe returns an iterator that yields the current state of the election and then every change: a new
// leader, a new value from the same leader, no leader, or an unknown leader. It always yields [Vacant]
// between two leaders, even if only briefly. A slow consumer receives the latest state and may skip
// intermediate ones.
//
// The iterator resumes automatically after the backend has been unreachable. It stops without an error when
// ctx is done or the consumer breaks out of the loop. It yields an error and stops only if retrying cannot
// help, that is, on [recipes.ErrDenied] or [recipes.ErrClosed].
//
// Observe does not need a session. It uses two watches, and on ZooKeeper one more per candidate.
func (e *Election) Observe(ctx context.Context) iter.Seq2[View, error] {
	return func(yield func(View, error) bool) {
		o := observer{yield: yield}
		current := View{State: Vacant}
		filter := recipes.Filter{Kinds: []recipes.Kind{recipes.KindElection}, Name: e.name}
		synced := false // current reflects the store's state
		for change, err := range e.client.Watch(ctx, filter) {
			if err != nil {
				yield(View{}, fmt.Errorf("election %q: %w", e.name, err))
				return
			}
			switch change.Kind {
			case recipes.ObjectChanged:
				current = View{State: Vacant}
				if leader, ok := LeaderOf(change.Object); ok {
					current = View{State: Led, Leader: leader}
				}
			case recipes.WatchSynced:
				synced = true
			case recipes.WatchLost:
				synced = false
				if !o.emit(View{State: Unknown, Err: change.Err}) {
					return
				}
			}
			if synced && !o.emit(current) {
				return
			}
		}
	}
}

// An observer yields views. It drops duplicates, and inserts Vacant between two leaders.
type observer struct {
	yield func(View, error) bool
	last  View
}

// emit yields v if it differs from the last view. It reports false if the consumer has stopped iterating.
func (o *observer) emit(v View) bool {
	last := o.last
	if v.State == last.State && v.Leader == last.Leader {
		return true
	}
	o.last = v
	if v.State == Led && last.State == Led && v.Leader.Term != last.Leader.Term && !o.yield(View{State: Vacant}, nil) {
		return false
	}
	return o.yield(v, nil)
}
