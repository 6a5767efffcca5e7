package alerts

import (
	"cmp"
	"slices"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// A Group is a set of problems that are shown and acknowledged together: a lock's long hold and long wait, or the
// problems that one deadlock causes for its locks. Every other problem is a group of its own.
type Group struct {
	Key      string               // the model's key for the object of the first problem
	When     problems.Condition   // of the first problem
	Problems []problems.Problem   // never empty; most severe first
	Waits    []recipes.NestedWait // of a deadlock, by name; users may not be allowed to see all of them
}

// Contention reports whether the group concerns who holds a lock and for how long.
func (g Group) Contention() bool { return g.When == problems.Held || g.When == problems.Waiting }

// Object returns the kind and name of the group's first object. The name is empty if the group concerns a backend.
func (g Group) Object() recipes.Object { return objectOf(g.Problems[0]) }

func objectOf(p problems.Problem) recipes.Object {
	return recipes.Object{Kind: recipes.Kind(p.Kind), Name: p.Name}
}

// Key returns the key of a problem's object in the model.
func Key(p problems.Problem) string { return live.Key(p.Backend, objectOf(p)) }

// Keys yields the keys of the group's objects, possibly more than once. Only a deadlock has several objects.
func (g Group) Keys(yield func(string) bool) {
	if g.When != problems.Deadlock {
		yield(g.Key)
		return
	}
	for _, p := range g.Problems {
		if !yield(Key(p)) {
			return
		}
	}
}

// Acknowledged reports whether all of the group's problems are acknowledged.
func (g Group) Acknowledged() bool {
	return !slices.ContainsFunc(g.Problems, func(p problems.Problem) bool { return p.Acknowledged == nil })
}

// Visible returns the result's groups with only the problems that maySee accepts.
func (r *Result) Visible(maySee func(problems.Problem) bool) []Group {
	hidden := func(p problems.Problem) bool { return !maySee(p) }
	groups := make([]Group, 0, len(r.Groups))
	for _, g := range r.Groups {
		if !slices.ContainsFunc(g.Problems, maySee) {
			continue
		}
		if g.When == problems.Deadlock {
			g.Problems = slices.DeleteFunc(slices.Clone(g.Problems), hidden)
			g.Key = Key(g.Problems[0])
		}
		groups = append(groups, g)
	}
	return groups
}

// Group combines problems into groups, keeping their order.
func (e *Evaluator) Group(found []problems.Problem) []Group {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.group(found)
}

func (e *Evaluator) group(found []problems.Problem) (groups []Group) {
	type identity struct {
		contended string // a lock's key
		deadlock  *deadlock
	}
	deadlocks, indexes := e.deadlocks(found), map[identity]int{}
	for _, p := range found {
		g, id := Group{Key: Key(p), When: e.conditions[p.Rule], Problems: []problems.Problem{p}}, identity{}
		if g.Contention() {
			id.contended = g.Key
		} else if d := deadlocks[lockID{p.Backend, p.Name}]; d != nil && g.When == problems.Deadlock {
			id.deadlock, g.Waits = d, d.waits
		}
		if i, ok := indexes[id]; ok && id != (identity{}) {
			groups[i].Problems = append(groups[i].Problems, p)
			continue
		}
		slices.SortFunc(g.Waits, func(a, b recipes.NestedWait) int {
			return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID(), b.ID()))
		})
		indexes[id], groups = len(groups), append(groups, g)
	}
	return groups
}

type lockID struct{ backend, name string }

// A deadlock holds the waits of a cycle, or of several cycles that share locks.
type deadlock struct{ waits []recipes.NestedWait }

// deadlocks returns the deadlocks behind the problems, indexed by each of their locks.
func (e *Evaluator) deadlocks(found []problems.Problem) map[lockID]*deadlock {
	type waitID struct {
		lockID
		id string
	}
	byLock, seen := map[lockID]*deadlock{}, map[waitID]bool{}
	for _, p := range found {
		if e.conditions[p.Rule] != problems.Deadlock {
			continue
		}
		d := cmp.Or(byLock[lockID{p.Backend, p.Name}], new(deadlock))
		for _, w := range e.monitor.Cycle(p).Waits {
			lock := lockID{p.Backend, w.Name}
			if other := byLock[lock]; other != nil && other != d {
				for _, merged := range other.waits {
					byLock[lockID{p.Backend, merged.Name}], d.waits = d, append(d.waits, merged)
				}
			}
			if id := (waitID{lock, w.ID()}); !seen[id] {
				seen[id], byLock[lock], d.waits = true, d, append(d.waits, w)
			}
		}
	}
	return byLock
}
