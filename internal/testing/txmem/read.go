package txmem

import (
	"context"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// inScope returns the values of the queues in scope.
func inScope[V any](all map[driver.Queue]V, scope driver.Scope) (values []V) {
	if !scope.Prefix {
		if v, ok := all[driver.Queue{Space: scope.Space, Name: scope.Name}]; ok {
			values = append(values, v)
		}
		return values
	}
	for q, v := range all {
		if scope.Has(q) {
			values = append(values, v)
		}
	}
	return values
}

// Get implements txstore.Ops.
func (db *DB) Get(ctx context.Context, register driver.Queue) (txstore.Row, error) {
	return query(ctx, db, func() (txstore.Row, error) { return db.registers[register], nil })
}

// Read implements txstore.Ops.
func (db *DB) Read(ctx context.Context, scope driver.Scope) (txstore.Snapshot, error) {
	return query(ctx, db, func() (txstore.Snapshot, error) {
		snapshot := txstore.Snapshot{Expiries: db.expiries(), Cursor: db.cursor(), Rows: inScope(db.registers, scope)}
		for _, queue := range inScope(db.queues, scope) {
			if scope.First && !scope.Prefix {
				queue = queue[:1]
			}
			for _, e := range queue {
				snapshot.Rows = append(snapshot.Rows, e.Row)
			}
		}
		if scope.Space == driver.SpaceLock && !scope.Prefix {
			snapshot.Lease = db.lease(scope.Name).ID
		}
		return snapshot, nil
	})
}

// Count implements txstore.Ops.
func (db *DB) Count(ctx context.Context, scope driver.Scope, _ int) (int, error) {
	return query(ctx, db, func() (int, error) { return len(inScope(db.registers, scope)), nil })
}

// Probe implements txstore.Ops.
func (db *DB) Probe(ctx context.Context, keys []txstore.Key) (states []txstore.State, expiries txstore.Expiries, err error) {
	err = db.exec(ctx, func() error {
		for _, key := range keys {
			state := txstore.State{Version: db.registers[key.Queue].Version}
			if e, ahead := db.find(key); e != nil {
				state = txstore.State{Version: e.Version, Ahead: min(ahead, txstore.MaxAhead)}
			}
			states = append(states, state)
		}
		expiries = db.expiries()
		return nil
	})
	return states, expiries, err
}
