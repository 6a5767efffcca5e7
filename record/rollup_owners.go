package record

import (
	"context"
	"database/sql"
)

// The owners of a block's holds are stored as the first group of its details. No run refers to that group, so v0.0.3
// ignores it. Its backend is 0, its kind is ownersKind, and its login has a string for each run: the owner of each
// hold, as a difference from the previous owner in the run.
//
// A segment that v0.0.3 has built has no owners. Queries by host read its rows, until a builder replaces it.
const ownersKind = "owners"

// owners reads the group of owners if it is next, and otherwise reads nothing.
func (d *decoder) owners() (owners []byte, ok bool) {
	rest := *d
	if !rest.isAtOwners() {
		return nil, false
	}
	*d = rest
	return d.bytes(), true
}

// isAtOwners reads the backend and the kind of a group, and reports whether the group is that of the owners.
func (d *decoder) isAtOwners() bool { return d.uint() == 0 && string(d.bytes()) == ownersKind }

// segmentsWithoutOwners returns the starts of the segments that have no owners.
func segmentsWithoutOwners(ctx context.Context, db reader) (map[int64]bool, error) {
	const statement = "SELECT start, substr(details, 1, 16) FROM lockctl_rollups WHERE id IN (SELECT max(id) FROM lockctl_rollups GROUP BY start)"
	starts := map[int64]bool{}
	return starts, db.each(ctx, statement, nil, func(rows *sql.Rows) error {
		var start int64
		var d decoder
		err := rows.Scan(&start, &d.data)
		d.uint()
		if !d.isAtOwners() { // after the number of groups
			starts[start] = true
		}
		return err
	})
}
