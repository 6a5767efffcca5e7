package live

import (
	"sync"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/recipes"
)

const maxPastLeaders = 10_000

// A PastLeader is the last leader of an election that has none now.
type PastLeader struct {
	Owner recipes.Owner
	Ended time.Time // when the console saw the term end
}

// PastLeaders remembers the last leader of each election that has lost its leader, because stores don't. The zero value
// is ready to use, and is safe for concurrent use.
type PastLeaders struct {
	mu    sync.Mutex
	byKey map[string]PastLeader
}

// Observe returns a function for [Hooks.OnChange] that updates l and then calls next.
func (l *PastLeaders) Observe(next func(Change)) func(Change) {
	return func(c Change) {
		if c.Before.Kind == recipes.KindElection {
			l.update(c)
		}
		next(c)
	}
}

func (l *PastLeaders) update(c Change) {
	before, hadLeader := election.LeaderOf(c.Before)
	if _, hasLeader := election.LeaderOf(c.After); hasLeader || !hadLeader {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byKey == nil {
		l.byKey = map[string]PastLeader{}
	}
	delete(l.byKey, c.Key)
	for key := range l.byKey { // evicts an arbitrary election, if any
		if len(l.byKey) < maxPastLeaders {
			break
		}
		delete(l.byKey, key)
	}
	l.byKey[c.Key] = PastLeader{before.Owner, c.At}
}

// Get returns the last leader that the election with the given [Key] has lost.
func (l *PastLeaders) Get(key string) (leader PastLeader, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	leader, ok = l.byKey[key]
	return leader, ok
}
