package recipes

import (
	"cmp"
	"slices"
)

// A waitGraph is a wait-for graph. A wait blocks the holds that its record lists, and the holds of a lock block its
// waits. A cycle is not enough for a deadlock, because another holder of a semaphore may free a permit. The graph is
// therefore reduced first: a hold that no wait blocks will end, which may let a wait succeed, and so on. The waits that
// remain are stuck. Waiters without a record hold nothing, so they matter only for the permits that they need.
type waitGraph struct {
	byHold    map[holdRef][]*graphWait
	bySession map[string][]*graphWait
	stuck     []*graphWait // youngest first
}

type graphLock struct {
	Object
	limit       int64        // the number of permits
	waits       []*graphWait // by ascending need
	blocked     []*graphHold // the holds that waits block
	blockedSize int64        // the permits of those that are still blocked
	resolved    int          // the number of leading waits that are known to succeed
}

type graphHold struct {
	lock     *graphLock
	entry    Entry
	blockers int // the waits that block it and are not known to succeed
}

type graphWait struct {
	*waitRecord
	lock     *graphLock
	need     int64 // the most permits that this waiter or one ahead of it needs
	blocks   []*graphHold
	succeeds bool
}

func newWaitGraph(objects []Object) *waitGraph {
	g := &waitGraph{byHold: map[holdRef][]*graphWait{}, bySession: map[string][]*graphWait{}}
	var locks []*graphLock
	for _, o := range objects {
		if len(o.nested) > 0 {
			locks = append(locks, g.addLock(o))
		}
	}
	for _, l := range locks {
		for _, e := range l.Holders() {
			waits := g.blockersOf(l.Name, e)
			if len(waits) == 0 {
				continue
			}
			h := &graphHold{lock: l, entry: e, blockers: len(waits)}
			l.blocked, l.blockedSize = append(l.blocked, h), l.blockedSize+l.size(e)
			for _, w := range waits {
				w.blocks = append(w.blocks, h)
			}
		}
	}
	reduce(slices.Clone(locks))
	for _, l := range locks {
		g.stuck = append(g.stuck, l.waits[l.resolved:]...)
	}
	slices.SortFunc(g.stuck, func(a, b *graphWait) int { return cmp.Or(cmp.Compare(b.revision, a.revision), cmp.Compare(a.id, b.id)) })
	return g
}

// addLock adds the waits for a lock. It skips those whose entry holds the lock or is gone, because they are over.
func (g *waitGraph) addLock(o Object) *graphLock {
	l := &graphLock{Object: o, limit: 1}
	if s, ok := o.State.(SemaphoreState); ok {
		l.limit = int64(s.Limit)
	} else if o.PermitsHeld() > 0 {
		return l // without the limit, no wait is known to be stuck
	}
	needs, need := map[string]int64{"": l.limit}, int64(0) // a wait without an entry is exclusive
	for _, e := range o.Waiters() {
		need = max(need, l.size(e))
		needs[e.ID] = need
	}
	for i := range o.nested {
		w := &graphWait{waitRecord: &o.nested[i], lock: l}
		w.need = needs[w.Entry]
		if w.need == 0 {
			continue
		}
		l.waits = append(l.waits, w)
		for _, h := range w.Holds {
			g.byHold[h] = append(g.byHold[h], w)
		}
		for _, id := range w.Sessions {
			g.bySession[id] = append(g.bySession[id], w)
		}
	}
	slices.SortStableFunc(l.waits, func(a, b *graphWait) int { return cmp.Compare(a.need, b.need) })
	return l
}

// size returns the permits that an entry takes. A reader counts as all of them: it waits only behind an entry that
// needs all, and it excludes every entry but a reader.
func (l *graphLock) size(e Entry) int64 { return min(weight(e), l.limit) }

// blockersOf returns the waits that keep a holder from releasing the named lock.
func (g *waitGraph) blockersOf(name string, holder Entry) []*graphWait {
	waits := g.byHold[holdRef{name, holder.ID, holder.Session}]
	if holder.Session == "" {
		return waits
	}
	return slices.Concat(waits, g.bySession[holder.OwnerID()])
}

// reduce marks every wait that will succeed, starting with the given locks.
func reduce(pending []*graphLock) {
	for len(pending) > 0 {
		l := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		for ; l.resolved < len(l.waits) && l.blockedSize+l.waits[l.resolved].need <= l.limit; l.resolved++ {
			w := l.waits[l.resolved]
			w.succeeds = true
			for _, h := range w.blocks {
				h.blockers--
				if h.blockers == 0 {
					h.lock.blockedSize -= h.lock.size(h.entry)
					pending = append(pending, h.lock)
				}
			}
		}
	}
}

// deadlocks returns a shortest cycle through each stuck wait that is on one, without repeating a cycle.
func (g *waitGraph) deadlocks() (all []Deadlock) {
	covered := map[*waitRecord]bool{}
	for _, w := range g.stuck {
		if covered[w.waitRecord] {
			continue
		}
		if d := g.cycleThrough(w); d != nil {
			all = append(all, *d)
			for _, other := range d.Waits {
				covered[other.record] = true
			}
		}
	}
	return all
}

// A graphStep records how a search reached a wait: the previous wait's lock has a holder that this wait blocks.
type graphStep struct {
	previous *graphWait
	holder   Entry
}

// cycleThrough returns a shortest cycle that starts with a stuck wait, or nil. It searches breadth-first.
func (g *waitGraph) cycleThrough(start *graphWait) *Deadlock {
	reached, expanded := map[*graphWait]graphStep{}, map[*graphLock]bool{}
	for queue := []*graphWait{start}; len(queue) > 0 && reached[start].previous == nil; queue = queue[1:] {
		w := queue[0]
		if expanded[w.lock] {
			continue
		}
		expanded[w.lock] = true
		for _, h := range w.lock.blocked {
			for _, next := range g.blockersOf(w.lock.Name, h.entry) {
				if !next.succeeds && reached[next].previous == nil {
					reached[next], queue = graphStep{w, h.entry}, append(queue, next)
				}
			}
		}
	}
	if reached[start].previous == nil {
		return nil
	}
	var d Deadlock
	for after := start; len(d.Waits) == 0 || after != start; after = reached[after].previous {
		w := reached[after].previous
		d.Waits = append(d.Waits, w.describe(reached[w].previous.lock.Name, reached[after].holder.Owner))
	}
	slices.Reverse(d.Waits)
	return &d
}

func (w *graphWait) describe(holds string, holder Owner) NestedWait {
	return NestedWait{Waiter: w.Owner, Since: w.Since, Holds: holds, Name: w.lock.Name, Holder: holder, record: w.waitRecord}
}

// walk visits the waits that keep the holders of a lock from releasing it, then those that keep the holders of their
// locks, and so on, until visit returns false. holds is the lock through which a wait was reached.
func (g *waitGraph) walk(lock Object, visit func(w *graphWait, holds string) bool) {
	expanded, visited := map[string]bool{lock.Name: true}, map[*graphWait]bool{}
	for queue := []Object{lock}; len(queue) > 0; queue = queue[1:] {
		for _, holder := range queue[0].Holders() {
			for _, w := range g.blockersOf(queue[0].Name, holder) {
				if visited[w] {
					continue
				}
				visited[w] = true
				if !visit(w, queue[0].Name) {
					return
				}
				if !expanded[w.lock.Name] {
					expanded[w.lock.Name], queue = true, append(queue, w.lock.Object)
				}
			}
		}
	}
}

// deadlockBlocking returns a deadlock that keeps a holder from releasing the lock, or nil. The lock need not be part of
// the cycle.
func (g *waitGraph) deadlockBlocking(lock Object) (d *Deadlock) {
	if len(g.stuck) == 0 {
		return nil
	}
	g.walk(lock, func(w *graphWait, _ string) bool {
		if !w.succeeds {
			d = g.cycleThrough(w)
		}
		return d == nil
	})
	return d
}
