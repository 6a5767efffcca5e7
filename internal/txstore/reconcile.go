package txstore

import (
	"context"
	"hash/maphash"
	"math/rand/v2"
	"time"
)

// The log can lack changes, for example after rows were restored from a dump. A watch therefore remembers the versions
// that the log has led to, and starts again with a snapshot if a change or a periodic read contradicts them.

const (
	// reconcileInterval is the shortest time between two periodic reads. Jitter adds up to the same time.
	reconcileInterval = 30 * time.Second
	// reconcileShare stretches that time for a large scope, so that a watch spends at most 1/200 of its time on those reads.
	reconcileShare = 200
)

// nextReconcile returns when to compare with the store again, after a read that began at the given time.
func nextReconcile(began time.Time) time.Time {
	return time.Now().Add(max(reconcileInterval, reconcileShare*time.Since(began)) + rand.N(reconcileInterval))
}

// A rowHash stands for the key of a row, which would take much more memory.
type rowHash uint64

// A reconciler checks the changes of one watch.
type reconciler struct {
	store    *Store
	view     view
	seed     maphash.Seed
	versions map[rowHash]uint64
	suspects map[rowHash]bool // the rows that differed in the last read, which the next batch must account for
	due      time.Time
}

// newReconciler starts with the rows of a read that began at the given time.
func (s *Store) newReconciler(v view, rows []Row, began time.Time) *reconciler {
	r := &reconciler{store: s, view: v, seed: maphash.MakeSeed(), due: nextReconcile(began)}
	r.versions = r.versionsOf(rows)
	return r
}

func (r *reconciler) hash(key Key) rowHash {
	key.Revision = 0 // the ID identifies an entry
	return rowHash(maphash.Comparable(r.seed, key))
}

func (r *reconciler) versionsOf(rows []Row) map[rowHash]uint64 {
	versions := make(map[rowHash]uint64, len(rows))
	for _, row := range rows {
		if r.view.mirrors(row.Queue) {
			versions[r.hash(row.Key)] = row.Version
		}
	}
	return versions
}

// apply records a batch, and reports whether it is consistent with everything before it.
func (r *reconciler) apply(changes []Change) bool {
	for _, c := range changes {
		if !r.view.mirrors(c.Queue) {
			continue
		}
		row := r.hash(c.Key)
		// The order of an expiry and a write in the same millisecond is uncertain.
		if c.Queue.IsRegister() && c.Replaces != r.versions[row] && !r.store.Expires(c.Queue.Space) {
			return false
		}
		delete(r.suspects, row)
		if c.Kind == Put {
			r.versions[row] = c.Version
		} else {
			delete(r.versions, row)
		}
	}
	return len(r.suspects) == 0
}

// compareIfDue reads the scope, and notes the differences for the next call of apply.
func (r *reconciler) compareIfDue(ctx context.Context) error {
	began := time.Now()
	if began.Before(r.due) {
		return nil
	}
	snapshot, err := r.view.reread(ctx)
	if err != nil {
		return err
	}
	stored := r.versionsOf(snapshot.Rows)
	r.due, r.suspects = nextReconcile(began), map[rowHash]bool{}
	for _, side := range []map[rowHash]uint64{stored, r.versions} {
		for row := range side {
			if stored[row] != r.versions[row] {
				r.suspects[row] = true
			}
		}
	}
	return nil
}
