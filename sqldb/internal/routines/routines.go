// Package routines implements [txstore.Ops] for databases in which each operation is one call of a stored routine. The
// routines have the same names, parameters and results in every such database; ops.go, items.go and item_take.go list them.
package routines

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// A Caller calls a routine on conn, and passes its result sets to read. The columns are, in order and all nullable:
//
//	tag                    what the row describes
//	space, name, revision, id, version, token, session, lease, value
//	                       the fields of a txstore.Row; name and value are binary
//	created                Row.Created, in Unix microseconds
//	number, text           further results, which depend on the tag
//
// A result set may omit columns if the others have these names.
type Caller func(ctx context.Context, conn *sql.Conn, routine string, args []any, read func(*sql.Rows) error) error

// Ops implements txstore.Ops, together with Items.
type Ops struct {
	// Store provides the connections, and maps errors.
	Store *sqldb.Store
	Call  Caller
	// Silent, if not nil, is called when a renewal has timed out, which suggests that the server's host is gone.
	Silent func()
	// Commit is a statement that has no lasting effect, but waits for replicas as any write does.
	Commit string
	// Log is a query for the kind, space, name, revision and id of the logged changes, newest first.
	Log string
	// Failovers is for txstore.Backend.
	Failovers txstore.Failovers

	doubt doubt
}

// A record is one row of a result set.
type record struct {
	tag string
	txstore.Row
	number int64
	text   string
}

// errorOfTag maps the tags that report a failure to their errors.
var errorOfTag = map[string]error{
	"over":      driver.ErrSessionOver,
	"gone":      driver.ErrGone,
	"conflict":  driver.ErrConflict,
	"occupied":  driver.ErrOccupied,
	"taken":     driver.ErrTaken,
	"duplicate": txstore.ErrDuplicate,
	"guarded":   txstore.ErrGuarded,
	"outdated":  txstore.ErrCursorExpired,
}

// A result is the rows of a call.
type result []record

// call calls a routine. If the first row reports a failure, it returns both the result and that error.
func (o *Ops) call(ctx context.Context, routine string, args ...any) (result, error) {
	r, err := o.query(ctx, routine, args...)
	if err != nil {
		return nil, err
	}
	return r, r.failure()
}

// failure returns the error that the first row reports, if any.
func (r result) failure() error {
	if len(r) == 0 {
		return nil
	}
	return errorOfTag[r[0].tag]
}

// query calls a routine, and returns its rows.
func (o *Ops) query(ctx context.Context, routine string, args ...any) (r result, err error) {
	sent, do := false, o.Store.Do
	if routine == "renew" { // the holder's error then names what may have blocked it
		do = o.Store.Write
	}
	err = do(ctx, func(conn *sql.Conn) error {
		sent = true
		err := o.Call(ctx, conn, routine, args, func(rows *sql.Rows) (err error) {
			r, err = readResult(rows)
			return err
		})
		if err != nil {
			return err
		}
		return o.doubt.resolve(routine, args, r, func() error { return o.confirm(ctx, conn) })
	})
	if err != nil {
		if sent {
			o.doubt.observe(routine, args, err)
		}
		return nil, err
	}
	return r, nil
}

// columns lists the columns of a complete result set.
var columns = []string{"tag", "space", "name", "revision", "id", "version", "token", "session", "lease", "value", "created", "number", "text"}

// readResult concatenates all result sets.
func readResult(rows *sql.Rows) (r result, err error) {
	for more := true; more; more = rows.NextResultSet() {
		if r, err = appendResultSet(r, rows); err != nil {
			return nil, err
		}
	}
	return r, rows.Err()
}

// selectTargets returns those of the scan targets for all columns that the current result set has.
func selectTargets(rows *sql.Rows, all ...any) ([]any, error) {
	names, err := rows.Columns()
	if err != nil || len(names) == len(all) {
		return all, err
	}
	targets := make([]any, len(names))
	for i, name := range names {
		column := slices.Index(columns, name)
		if column < 0 {
			return nil, fmt.Errorf("the result of a stored routine has the unknown column %q", name)
		}
		targets[i] = all[column]
	}
	return targets, nil
}

func appendResultSet(r result, rows *sql.Rows) (_ result, err error) {
	var tag, space, id, session, lease, text sql.NullString
	var revision, version, token, created, number sql.NullInt64
	var name, value []byte
	var targets []any
	for rows.Next() {
		if targets == nil {
			targets, err = selectTargets(rows, &tag, &space, &name, &revision, &id, &version, &token, &session, &lease, &value, &created, &number, &text)
			if err != nil {
				return nil, err
			}
		}
		if err := rows.Scan(targets...); err != nil {
			return nil, err
		}
		row := txstore.Row{
			Key:     txstore.Key{Queue: driver.Queue{Space: space.String, Name: string(name)}, Revision: uint64(revision.Int64), ID: id.String},
			Version: uint64(version.Int64), Token: uint64(token.Int64), Session: session.String, Lease: lease.String, Value: value,
		}
		if row.Queue.Space == driver.SpaceItem { // these columns may hold its key in the index of items
			row.ID, row.Token, row.Lease = "", 0, ""
		}
		if created.Valid {
			row.Created = time.UnixMicro(created.Int64).UTC()
		}
		r = append(r, record{tag.String, row, number.Int64, text.String})
	}
	return r, rows.Err()
}

// find returns the first record with a tag, or the zero record.
func (r result) find(tag string) record {
	if i := slices.IndexFunc(r, func(rec record) bool { return rec.tag == tag }); i >= 0 {
		return r[i]
	}
	return record{}
}

// require is like find, but returns an error if the record is missing. It passes on an earlier error.
func (r result) require(tag string, err error) (record, error) {
	rec := r.find(tag)
	if err == nil && rec.tag == "" {
		err = fmt.Errorf("the result of a stored routine has no %q row", tag)
	}
	return rec, err
}

// rows returns the rows with a tag.
func (r result) rows(tag string) (rows []txstore.Row) {
	for _, rec := range r {
		if rec.tag == tag {
			rows = append(rows, rec.Row)
		}
	}
	return rows
}

// expiries reads these rows:
//
//	expired        text is the ID of an expired session
//	next           number is Expiries.Next in microseconds
//	entry, state   text is the row's session if that is missing
func (r result) expiries() txstore.Expiries {
	e := txstore.Expiries{Next: time.Duration(r.find("next").number) * time.Microsecond}
	for _, rec := range r {
		if (rec.tag == "expired" || rec.tag == "entry" || rec.tag == "state") && rec.text != "" && !slices.Contains(e.Expired, rec.text) {
			e.Expired = append(e.Expired, rec.text)
		}
	}
	return e
}

// position reads these rows:
//
//	own     the entry; text is Position.Lease, and number is 1 for Position.Last
//	ahead   its predecessor, if any
func (r result) position(err error) (txstore.Position, error) {
	own, err := r.require("own", err)
	p := txstore.Position{Own: own.Row, Last: own.number == 1, Lease: own.text}
	if ahead := r.find("ahead"); ahead.tag != "" {
		p.Ahead = &ahead.Row
	}
	return p, err
}
