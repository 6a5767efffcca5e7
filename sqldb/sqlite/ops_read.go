package sqlite

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// missingSession selects the session of the entry e if that session has no row, and otherwise an empty string.
const missingSession = "CASE WHEN session IS NULL OR EXISTS (SELECT 1 FROM {table}_sessions s WHERE s.id = e.session) THEN '' ELSE session END"

// addMissing adds the result of missingSession to the expired sessions.
func addMissing(e *txstore.Expiries, session string) {
	if session != "" && !slices.Contains(e.Expired, session) {
		e.Expired = append(e.Expired, session)
	}
}

// Get implements txstore.Ops.
func (o *ops) Get(ctx context.Context, register driver.Queue) (txstore.Row, error) {
	row, err := transact(ctx, o, access{}, func(op *operation) (txstore.Row, error) {
		row, _ := op.entry(txstore.Key{Queue: register})
		return row, nil
	})
	return row, o.ignoreEmpty(err)
}

// Read implements txstore.Ops.
func (o *ops) Read(ctx context.Context, scope driver.Scope) (txstore.Snapshot, error) {
	return o.ReadExcept(ctx, scope, nil)
}

// ReadExcept implements txstore.ItemOps.
func (o *ops) ReadExcept(ctx context.Context, scope driver.Scope, queues []string) (txstore.Snapshot, error) {
	snapshot, err := transact(ctx, o, access{}, func(op *operation) (txstore.Snapshot, error) {
		snapshot := txstore.Snapshot{Expiries: op.expiries(), Cursor: strconv.FormatInt(op.lastPosition(), 10)}
		if scope.Space == driver.SpaceLock && !scope.Prefix {
			snapshot.Lease = op.lease(scope.Name).id
		}
		var s rowScanner
		var missing string
		read := func(spaces string, args ...any) {
			op.each("SELECT "+rowColumns+", "+missingSession+" FROM {table}_entries e WHERE "+inRange+" AND "+spaces+" ORDER BY space, name, revision",
				args, s.dest(&missing), func() bool {
					snapshot.Rows = append(snapshot.Rows, s.row())
					addMissing(&snapshot.Expiries, missing)
					return !scope.First || scope.Prefix
				})
		}
		if scope.Space == "" {
			read("space < ?", rangeArgs(scope, driver.SpaceItem)...)
			read("space > ? AND space < ?", rangeArgs(scope, driver.SpaceItem, driver.SpaceRecord)...)
		}
		space := cmp.Or(scope.Space, driver.SpaceItem)
		args := rangeArgs(scope, space)
		for _, queue := range slices.Sorted(slices.Values(queues)) {
			if space == driver.SpaceItem && scope.Has(txstore.ItemRegister(queue, "")) {
				read("space = ?", args[0], prefixOf(queue), space)
				args[0] = endOf(queue)
			}
		}
		read("space = ?", args...)
		return snapshot, nil
	})
	return snapshot, o.ignoreEmpty(err)
}

// Count implements txstore.Ops.
func (o *ops) Count(ctx context.Context, scope driver.Scope, limit int) (int, error) {
	n, err := transact(ctx, o, access{}, func(op *operation) (n int, _ error) {
		op.get("SELECT count(*) FROM (SELECT 1 FROM {table}_entries WHERE "+inRange+" AND space = ? AND revision = 0 LIMIT 2 * ?)",
			rangeArgs(scope, scope.Space, min(limit, math.MaxInt32)), &n)
		return n, nil
	})
	return n, o.ignoreEmpty(err)
}

var probeQuery = "SELECT version, " + missingSession + `, (SELECT count(*) FROM (
	SELECT 1 FROM {table}_entries WHERE space = ?1 AND name = ?2 AND revision < ?3 LIMIT ` + strconv.Itoa(txstore.MaxAhead) + `))
FROM {table}_entries e WHERE space = ?1 AND name = ?2 AND revision = ?3 AND id = ?4`

// Probe implements txstore.Ops.
func (o *ops) Probe(ctx context.Context, keys []txstore.Key) ([]txstore.State, txstore.Expiries, error) {
	states := make([]txstore.State, len(keys))
	expiries, err := transact(ctx, o, access{poll: true}, func(op *operation) (txstore.Expiries, error) {
		clear(states)
		expiries := op.expiries()
		for i, key := range keys {
			var missing string
			op.get(probeQuery, keyArgs(key), &states[i].Version, &missing, &states[i].Ahead)
			addMissing(&expiries, missing)
		}
		return expiries, nil
	})
	return states, expiries, o.ignoreEmpty(err)
}
