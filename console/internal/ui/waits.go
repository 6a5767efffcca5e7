package ui

import (
	"cmp"
	"slices"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxChains      = 50  // chains on the page
	maxChainRows   = 100 // waiters in a chain
	maxLockWaiters = 10  // waiters for one lock, unless they block others
	maxChainDepth  = 8   // nested locks in a chain
	maxNamedOwners = 3   // holders of a lock in a chain
)

// waitsModel is the data of the wait graph.
type waitsModel struct {
	*fleet
	Chains []*waitChain // deadlocks first, and then by the number of blocked waiters
	More   int          // chains that are not shown
}

// A waitChain is a tree of waiters below the lock that blocks them all.
type waitChain struct {
	Root      *waitLock
	Deadlocks []recipes.Deadlock // that the root is part of
	// Reported is set if a problem reports a deadlock for one of its locks. The user may see only a part of the cycle.
	Reported bool
}

func (c *waitChain) deadlocked() bool { return len(c.Deadlocks) > 0 || c.Reported }

// A waitLock is a lock that has waiters.
type waitLock struct {
	*live.Snapshot
	Waiters []*waiter
	Blocks  int // the waiters in its subtree
	Hidden  int // how many of those are not shown

	byOwner map[recipes.Owner][]*waiter // so that matching a nested wait does not scan the queue
	nested  bool                        // a waiter for another lock holds it
	visited bool
}

// A waiter waits for a lock, and may hold others.
type waiter struct {
	Owner ownerView
	Since time.Time
	Holds []*waitLock // the locks with waiters that it can't release until it is served
	Stuck bool        // it is part of a deadlock

	entry, wait string // IDs; either may be empty
}

// isBlocked reports whether a waiter expects to be served soon. The candidates of an election and the runners of a job
// wait by design.
func isBlocked(e recipes.Entry) bool {
	return e.Kind != recipes.KindElection && e.Kind != recipes.KindJob
}

func hasBlockedWaiters(o recipes.Object) bool {
	return len(o.Entries) > o.Holding && live.IsLock(o.Kind) && slices.ContainsFunc(o.Waiters(), isBlocked) || len(o.NestedWaits()) > 0
}

func waitsPanel(f *fleet) templ.Component {
	m, byBackend := waitsModel{fleet: f}, map[string][]*live.Snapshot{}
	for _, s := range f.Objects(hasBlockedWaiters) {
		byBackend[s.Backend.Name] = append(byBackend[s.Backend.Name], s)
	}
	for _, b := range f.Backends {
		m.Chains = append(m.Chains, findChains(byBackend[b.Name], f.state.deadlocks)...)
	}
	slices.SortStableFunc(m.Chains, func(a, b *waitChain) int {
		switch {
		case a.deadlocked() == b.deadlocked():
			return b.Root.Blocks - a.Root.Blocks
		case a.deadlocked():
			return -1
		}
		return 1
	})
	if len(m.Chains) > maxChains {
		m.Chains, m.More = m.Chains[:maxChains], len(m.Chains)-maxChains
	}
	for _, c := range m.Chains {
		c.Root.truncate(new(maxChainRows), maxChainDepth)
	}
	return waitGraph(m)
}

// findChains arranges the locks of one backend as trees, so that each waiter appears once. reported holds the keys of
// the locks that have a deadlock problem.
func findChains(snapshots []*live.Snapshot, reported map[string]string) (chains []*waitChain) {
	objects, locks := make([]recipes.Object, len(snapshots)), map[string]*waitLock{}
	for i, s := range snapshots {
		objects[i], locks[s.Object.Name] = s.Object, newWaitLock(s)
	}
	for _, edge := range recipes.FindNestedWaits(objects) {
		w, held := locks[edge.Name].waiterOf(edge), locks[edge.Holds]
		w.Holds, held.nested = append(w.Holds, held), true
	}
	owners := map[*waitLock]*waitChain{}
	start := func(root *waitLock) {
		if !root.visited {
			c := &waitChain{Root: root}
			root.visit(func(l *waitLock) { owners[l], c.Reported = c, c.Reported || reported[l.Key] != "" })
			if root.Blocks > 0 {
				chains = append(chains, c)
			}
		}
	}
	for _, d := range recipes.FindDeadlocks(objects) {
		for _, w := range d.Waits {
			locks[w.Name].waiterOf(w).Stuck = true
		}
		first := locks[slices.MinFunc(d.Waits, func(a, b recipes.NestedWait) int { return cmp.Compare(a.Name, b.Name) }).Name]
		start(first)
		owners[first].Deadlocks = append(owners[first].Deadlocks, d)
	}
	for _, nested := range []bool{false, true} { // a cycle through a semaphore has no root, and need not be a deadlock
		for _, s := range snapshots {
			if l := locks[s.Object.Name]; l.nested == nested {
				start(l)
			}
		}
	}
	return chains
}

func newWaitLock(s *live.Snapshot) *waitLock {
	l := &waitLock{Snapshot: s, byOwner: map[recipes.Owner][]*waiter{}}
	for _, e := range s.Object.Waiters() {
		if isBlocked(e) {
			l.add(e.Owner, &waiter{Owner: entryOwner(e), Since: e.Since, entry: e.ID})
		}
	}
	return l
}

func (l *waitLock) add(owner recipes.Owner, w *waiter) {
	l.Waiters, l.byOwner[owner] = append(l.Waiters, w), append(l.byOwner[owner], w)
}

// waiterOf returns the lock's waiter for a nested wait. The wait does not name an entry, so it is matched with the
// owner's entry that is closest in time. It is added if there is none, as for a goroutine that waits for another one
// on a shared Mutex.
func (l *waitLock) waiterOf(n recipes.NestedWait) (found *waiter) {
	distance := func(w *waiter) time.Duration { return w.Since.Sub(n.Since).Abs() }
	for _, w := range l.byOwner[n.Waiter] {
		if w.wait == n.ID() {
			return w
		}
		if w.wait == "" && (found == nil || distance(w) < distance(found)) {
			found = w
		}
	}
	if found == nil {
		found = &waiter{Owner: newOwnerView(n.Waiter), Since: n.Since}
		l.add(n.Waiter, found)
	}
	found.wait = n.ID()
	return found
}

// visit turns the graph below l into a tree by dropping the edges to locks that were reached before, and counts its
// waiters.
func (l *waitLock) visit(reached func(*waitLock)) {
	l.visited = true
	reached(l)
	for _, w := range l.Waiters {
		l.Blocks++
		w.Holds = slices.DeleteFunc(w.Holds, func(held *waitLock) bool {
			if held.visited {
				return true
			}
			held.visit(reached)
			l.Blocks += held.Blocks
			return held.Blocks == 0
		})
	}
}

// truncate removes the waiters that exceed the limits, and counts them as hidden.
func (l *waitLock) truncate(rows *int, depth int) {
	shown := 0
	l.Waiters = slices.DeleteFunc(l.Waiters, func(w *waiter) bool {
		if *rows == 0 || depth == 0 || shown >= maxLockWaiters && len(w.Holds) == 0 && !w.Stuck {
			l.Hidden += 1 + w.blocks()
			return true
		}
		*rows, shown = *rows-1, shown+1
		for _, held := range w.Holds {
			held.truncate(rows, depth-1)
		}
		return false
	})
}

// blocks returns the number of waiters that wait for w, directly or indirectly.
func (w *waiter) blocks() (n int) {
	for _, held := range w.Holds {
		n += held.Blocks
	}
	return n
}

// describeBlocker states what keeps a lock from being granted.
func describeBlocker(o recipes.Object) (s sentence) {
	var freeze *recipes.Freeze
	if n := len(o.Entries); n > 0 {
		freeze = o.Entries[n-1].Frozen() // frozen waiters come last
	}
	switch {
	case freeze != nil && o.Holding == 0:
		return describeFreeze(s.text("is frozen by "), *freeze)
	case freeze != nil:
		s = describeFreeze(s.text("is frozen by "), *freeze).text(", and is still held by ")
	case o.Holding == 0:
		return s.text("is about to be acquired")
	default:
		s = s.text("is held by ")
	}
	for i, e := range o.Entries[:min(o.Holding, maxNamedOwners)] {
		if i > 0 {
			s = s.text(", ")
		}
		s = s.owner(e)
		if i < len(o.HoldingSince) {
			s = s.text(" ").since(o.HoldingSince[i])
		}
	}
	if o.Holding > maxNamedOwners {
		s = s.text(" and %d more", o.Holding-maxNamedOwners)
	}
	return s
}

// describeDeadlock explains a cycle.
func describeDeadlock(d recipes.Deadlock) (s sentence) {
	for i, w := range d.Waits[:min(len(d.Waits), maxChainDepth)] {
		if i > 0 {
			s = s.text("; ")
		}
		s = s.process(newOwnerView(w.Waiter)).text(" holds ").quote(w.Holds).text(" and waits for ").quote(w.Name)
	}
	if more := len(d.Waits) - maxChainDepth; more > 0 {
		s = s.text("; and %s", human.Plural(more, "more wait follows", "more waits follow"))
	}
	if len(d.Waits) == 1 {
		return s.text(". It waits for itself, so it cannot continue until it is stopped or the lock is broken.")
	}
	return s.text(". None of them can continue until one is stopped or one of these locks is broken.")
}

// LeaseBackends returns the selected backends whose waiters are unknown.
func (f *fleet) LeaseBackends() []live.Backend {
	return slices.DeleteFunc(slices.Clone(f.Backends), func(b live.Backend) bool { return !b.IsLeaseStore() })
}
