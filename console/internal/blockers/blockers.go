// Package blockers explains why the holders of a lock have not released it, as "lockctl why" does: which other locks they
// wait for (blockers.go), and whether they are alive (prober.go).
package blockers

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxWaits = 20 // in a Chain
	maxRoots = 3  // in a Chain
)

// A Chain is the sequence of nested waits that keeps the holders of a lock from releasing it. The zero value has no waits.
type Chain struct {
	Waits     []recipes.NestedWait // nearest first
	Truncated bool                 // there are more waits than Waits lists
	Roots     []string             // the locks at the ends of the chain, whose holders wait for no other lock
	Deadlock  bool                 // the chain contains or leads to a deadlock
	Hidden    bool                 // the chain continues with a lock that the user may not see
}

// Blocked reports whether a holder is waiting for another lock.
func (c Chain) Blocked() bool { return len(c.Waits) > 0 || c.Hidden }

// A Graph holds the nested waits of a backend.
type Graph struct {
	next      map[string][]recipes.NestedWait // by the lock that the waiter holds
	deadlocks []recipes.Deadlock
}

// NewGraph returns the graph in which chains can start at the named locks. Its cost is proportional to the number of nested
// waits on the backend.
func NewGraph(tx live.Tx, backend string, names ...string) Graph {
	objects := tx.NestedLocks(backend)
	if len(objects) == 0 {
		return Graph{}
	}
	for _, name := range names {
		if o := tx.Object(backend, recipes.Object{Kind: recipes.KindLock, Name: name}).Object; len(o.NestedWaits()) == 0 {
			objects = append(objects, o)
		}
	}
	g := Graph{map[string][]recipes.NestedWait{}, recipes.FindDeadlocks(objects)}
	for _, w := range recipes.FindNestedWaits(objects) {
		g.next[w.Holds] = append(g.next[w.Holds], w)
	}
	return g
}

// Chain follows the nested waits from the named lock, as far as maySee allows.
func (g Graph) Chain(name string, maySee func(name string) bool) (c Chain) {
	reached := map[string]bool{name: true}
	for pending := []string{name}; len(pending) > 0; pending = pending[1:] {
		lock := pending[0]
		if len(g.next[lock]) == 0 && lock != name && len(c.Roots) < maxRoots {
			c.Roots = append(c.Roots, lock)
		}
		for _, w := range g.next[lock] {
			if !maySee(w.Name) {
				c.Hidden = true
				continue
			}
			if !reached[w.Name] {
				reached[w.Name], pending = true, append(pending, w.Name)
			}
			c.Waits = append(c.Waits, w)
		}
	}
	c.Deadlock = len(c.Waits) > 0 && slices.ContainsFunc(g.deadlocks, func(d recipes.Deadlock) bool {
		return slices.ContainsFunc(d.Waits, func(w recipes.NestedWait) bool { return reached[w.Name] })
	})
	c.Waits, c.Truncated = c.Waits[:min(len(c.Waits), maxWaits)], len(c.Waits) > maxWaits
	return c
}

// A Report explains why the holders of a lock have not released it.
type Report struct {
	Chain
	// Liveness describes the holders of the lock and of the chain's roots, by the name of their lock.
	Liveness map[string]Liveness
}

// Explain returns the report for the named lock. It starts any probes that are due, and waits for them for at most the given
// time.
func (p *Prober) Explain(backend, name string, maySee func(name string) bool, wait time.Duration) Report {
	var graph Graph
	p.model.View(func(tx live.Tx) { graph = NewGraph(tx, backend, name) })
	r := Report{graph.Chain(name, maySee), map[string]Liveness{}}
	locks, deadline := append([]string{name}, r.Roots...), time.Now().Add(wait)
	var probes []<-chan struct{}
	for _, lock := range locks {
		probes = append(probes, p.start(lockID{backend, lock}, wait > 0))
	}
	for i, lock := range locks {
		select {
		case <-probes[i]:
		case <-time.After(time.Until(deadline)):
		}
		r.Liveness[lock] = p.liveness(lockID{backend, lock})
	}
	return r
}
