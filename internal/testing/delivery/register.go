package delivery

import (
	"context"
	"sync"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// registerHistory records what the actors did to the register. Each write stores the next integer.
type registerHistory struct {
	mu        sync.Mutex
	written   int // the last value written
	requested int // the largest value that an actor tried to delete
	deleted   int // the largest value whose deletion was confirmed
}

// set writes a new value to the register. The subject must not use it, because the outcome has to be known.
func (a *actor) set() {
	h := &a.run.register
	h.mu.Lock()
	defer h.mu.Unlock()
	h.written++
	_, err := a.recipes().register.Update(a.run.ctx, func(int) (int, error) { return h.written, nil })
	a.report("set", err)
}

// create writes the register's first value, which is not part of the history.
func (a *actor) create() {
	_, err := a.recipes().register.CompareAndSwap(a.run.ctx, 0, 0)
	a.report("create", err, recipes.ErrConflict)
}

// deleteBatch reads the register, and deletes that version as a batch.
func (a *actor) deleteBatch() {
	snapshot, err := a.recipes().register.Snapshot(a.run.ctx)
	deleted := []bool{false}
	if err == nil {
		deleted, err = a.recipes().DeleteSnapshots(a.run.ctx, []recipes.SnapshotRef{snapshot.Ref()})
	}
	a.report("delete", err)
	h := &a.run.register
	h.mu.Lock()
	defer h.mu.Unlock()
	h.requested = max(h.requested, snapshot.Value)
	if deleted[0] {
		h.deleted = max(h.deleted, snapshot.Value)
	}
}

// checkRegister checks that the last value is gone if its deletion was confirmed, and exists if none was requested.
func (r *run) checkRegister(ctx context.Context) {
	h := &r.register
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.written == 0 {
		return
	}
	current, err := r.witness.(*queueClient).register.Get(ctx)
	require.NoError(r.t, err)
	switch {
	case r.scenario.staysDeleted && r.plan.fault != Late: // the creation may come last, and drivers never send it twice
	case h.deleted == h.written:
		require.Zero(r.t, current.Version, "a deleted register still exists")
	case h.requested < h.written:
		require.Equal(r.t, h.written, current.Value, "the deletion of an older version removed the register")
	}
}
