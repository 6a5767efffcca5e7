package problems

import (
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

const (
	// detectDelay is how long a monitor collects changes before it searches for deadlocks.
	detectDelay = 100 * time.Millisecond
	// confirmCycle is how long a monitor must see a cycle. A watch reports one object at a time, so it can briefly show
	// a cycle that never existed.
	confirmCycle = 400 * time.Millisecond
)

// A cycle is one lock's part in a deadlock.
type cycle struct {
	deadlock  recipes.Deadlock
	wait      recipes.NestedWait // for this lock
	confirmed time.Time          // when it becomes a problem; zero if it already is one
}

// findCycles returns the cycles of the locks that are part of a deadlock, by name.
func findCycles(objects []recipes.Object) map[string]*cycle {
	cycles := map[string]*cycle{}
	for _, d := range recipes.FindDeadlocks(objects) {
		for _, w := range d.Waits {
			cycles[w.Name] = &cycle{deadlock: d, wait: w}
		}
	}
	return cycles
}

// findDeadlock evaluates a lock's cycle, which may be nil. The text names no other lock, because a user who may see this
// lock need not be allowed to see the others.
func (r Rule) findDeadlock(o recipes.Object, c *cycle) (finding, bool) {
	r, ok := r.forName(o.Name)
	if c == nil || !ok || !r.appliesToKind(o.Kind) {
		return finding{}, false
	}
	return finding{rule: r, kind: o.Kind, name: o.Name, since: c.deadlock.Since(), from: c.confirmed, text: func() string {
		return fmt.Sprintf(`deadlock: %s waits for this lock, and its holder, %s, waits too, in a cycle of %s; "lockctl why" shows the cycle`,
			clip(c.wait.Waiter.String()), clip(c.wait.Holder.String()), pluralize(len(c.deadlock.Waits), "wait"))
	}}, true
}

// Cycle returns a deadlock that the problem's lock is part of, or one without waits if there is none. Each lock of a
// deadlock has its own problem, and Cycle lets a caller present them as one. The caller must not modify the result.
func (m *Monitor) Cycle(p Problem) recipes.Deadlock {
	if s := m.stateOf(p); s != nil && s.cycle != nil {
		return s.cycle.deadlock
	}
	return recipes.Deadlock{}
}

// nestedWaits holds the locks of one backend that can be part of a deadlock.
type nestedWaits struct {
	locks map[*objectState]bool
	due   time.Time // when to search for deadlocks; zero if nothing has changed
}

// trackWaits schedules a search for deadlocks if a change to s can start or end one.
func (m *Monitor) trackWaits(s *objectState, now time.Time) {
	w, nested := m.waits[s.source.Value().Name], len(s.object.NestedWaits()) > 0
	switch {
	case !nested && (w == nil || !w.locks[s]):
		return
	case w == nil:
		w = &nestedWaits{locks: map[*objectState]bool{}}
		m.waits[s.source.Value().Name] = w
	}
	w.locks[s] = true
	if !nested {
		delete(w.locks, s)
		s.cycle = nil
	}
	if w.due.IsZero() {
		w.due = now.Round(0).Add(detectDelay)
	}
}

// detectDeadlocks runs the searches that are due.
func (m *Monitor) detectDeadlocks(now time.Time) {
	for _, w := range m.waits {
		if w.due.IsZero() || w.due.After(now) {
			continue
		}
		w.due = time.Time{}
		var objects []recipes.Object
		for s := range w.locks {
			objects = append(objects, s.object)
		}
		cycles := findCycles(objects)
		for s := range w.locks {
			c := cycles[s.object.Name]
			switch {
			case c == nil && s.cycle == nil:
				continue
			case c == nil:
			case s.cycle == nil:
				c.confirmed = now.Round(0).Add(confirmCycle)
			default:
				c.confirmed = s.cycle.confirmed
			}
			s.cycle = c
			m.evaluate(s, now)
		}
	}
}
