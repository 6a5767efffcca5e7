package live

import (
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// Counts counts existing objects.
type Counts struct {
	Objects int
	Held    int // locks that are held
	Waiting int // waiters for locks
	Items   int // work queue items, excluding dead letters
	Dead    int // dead letters
	Kinds   map[recipes.Kind]int
}

func newCounts() Counts { return Counts{Kinds: map[recipes.Kind]int{}} }

// add counts an object if sign is +1, and discounts it if sign is -1.
func (c *Counts) add(o recipes.Object, sign int) {
	if o.Gone() {
		return
	}
	c.Objects += sign
	c.Kinds[o.Kind] += sign
	if c.Kinds[o.Kind] == 0 {
		delete(c.Kinds, o.Kind)
	}
	if IsLock(o.Kind) {
		c.Held += sign * min(1, o.Holding)
		c.Waiting += sign * len(o.Waiters())
	}
	if s, ok := o.State.(recipes.QueueState); ok {
		dead := s.Count(time.Time{})[recipes.ItemDead]
		c.Dead += sign * dead
		c.Items += sign * (s.Total() - dead)
	}
}

// Totals summarizes the objects of one or more backends.
type Totals struct {
	Counts
	Longest *Snapshot // the lock with the oldest hold, excluding elections and jobs; may be nil
	Partial bool      // a backend has not been loaded yet, so all counts are lower bounds
	Leases  bool      // a lease store is included, so Waiting is a lower bound
}

// Totals returns the totals of the named backend, or of all backends if the name is empty. Its cost does not depend on
// the number of objects.
func (tx Tx) Totals(backend string) Totals {
	t := Totals{Counts: newCounts()}
	for _, b := range tx.m.selected(backend) {
		t.Objects += b.counts.Objects
		t.Held += b.counts.Held
		t.Waiting += b.counts.Waiting
		t.Items += b.counts.Items
		t.Dead += b.counts.Dead
		for kind, n := range b.counts.Kinds {
			t.Kinds[kind] += n
		}
		t.Leases, t.Partial = t.Leases || b.status.Leases, t.Partial || !b.status.Synced
		if s, ok := b.longest.Min(); ok && (t.Longest == nil || byAge.less(s, t.Longest)) {
			t.Longest = s
		}
	}
	return t
}

// selected returns the named backend, if it exists, or all backends if the name is empty.
func (m *Model) selected(name string) []*backend {
	if name == "" {
		return m.backends
	}
	if b := m.backend(name); b != nil {
		return []*backend{b}
	}
	return nil
}

// isTransientHold reports whether o is a held lock that is expected to be released soon. Elections and jobs are held
// for the lifetime of a process.
func isTransientHold(o recipes.Object) bool {
	return IsLock(o.Kind) && o.Kind != recipes.KindElection && o.Kind != recipes.KindJob && o.Holding > 0 && !o.HeldSince.IsZero()
}
