package record

import (
	"context"
	"database/sql"
	"encoding/json"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A row of lockctl_deadlocks has bounds for the end of a deadlock, which only narrow. Writers can therefore repeat each
// other's writes, and a writer that stops leaves no claim that the deadlock continues.
const (
	createDeadlocks = `CREATE TABLE IF NOT EXISTS lockctl_deadlocks (
	start   bigint NOT NULL,
	id      bigint NOT NULL, -- a hash of the IDs of its waits
	backend bigint NOT NULL,
	seen    bigint NOT NULL, -- it lasted at least until this time
	ended   bigint, -- and at most until this time
	waits   {bytes} NOT NULL, -- JSON
	PRIMARY KEY (start, id)
){table}`
	upsertDeadlocks = `INSERT INTO lockctl_deadlocks AS d (start, id, backend, seen, ended, waits) VALUES {rows}
ON CONFLICT (start, id) DO UPDATE SET seen = {greatest}(d.seen, excluded.seen),
	ended = CASE WHEN d.ended IS NULL OR excluded.ended < d.ended THEN excluded.ended ELSE d.ended END`
)

var deadlocksTable = optionalTable{"lockctl_deadlocks", createDeadlocks}

// maxDeadlocks is the maximum number of stored deadlocks. As with audit entries, the size limit does not delete them.
const maxDeadlocks = 10_000

// A Deadlock is a recorded cycle of waits, which started at [recipes.Deadlock.Since].
type Deadlock struct {
	recipes.Deadlock
	// Seen is the latest time at which the deadlock is known to have existed. While it lasts, [Record.Follow] advances
	// Seen about every 15 seconds.
	Seen time.Time
	// Ended is the time by which the deadlock had ended, which equals Seen if the end was observed as it happened. It is
	// zero if the deadlock continues, or if no process saw it end.
	Ended time.Time
}

// A storedWait is an element of the column waits.
type storedWait struct {
	Waiter recipes.Owner `json:"waiter"`
	Since  time.Time     `json:"since"`
	Holds  string        `json:"holds"`
	Name   string        `json:"name"`
	Holder recipes.Owner `json:"holder"`
}

func encodeWaits(d recipes.Deadlock) ([]byte, error) {
	var waits []storedWait
	for _, w := range d.Waits {
		waits = append(waits, storedWait{w.Waiter, timeOf(micros(w.Since)), w.Holds, w.Name, w.Holder})
	}
	return json.Marshal(waits)
}

func decodeWaits(data []byte) (d recipes.Deadlock, err error) {
	var waits []storedWait
	err = json.Unmarshal(data, &waits)
	for _, w := range waits {
		d.Waits = append(d.Waits, recipes.NestedWait{Waiter: w.Waiter, Since: w.Since, Holds: w.Holds, Name: w.Name, Holder: w.Holder})
	}
	return d, err
}

// Deadlocks returns the deadlocks of a backend that may overlap p, oldest first. That includes all earlier ones whose end
// is unknown. Releases before v0.2.0 record none. The result is empty if this login cannot read lockctl_deadlocks.
func (r *Record) Deadlocks(ctx context.Context, backend string, p Period) (all []Deadlock, err error) {
	const statement = "SELECT seen, ended, waits FROM lockctl_deadlocks WHERE backend IN (" + backendAliases +
		") AND (ended IS NULL OR ended >= ?) AND start <= ? ORDER BY start, id"
	err = r.snapshot(ctx, func(db reader) error {
		if _, readable, err := deadlocksTable.check(ctx, db); err != nil || !readable {
			return err
		}
		return db.each(ctx, statement, []any{blob(backend), micros(p.From), micros(p.Until)}, func(rows *sql.Rows) error {
			var seen int64
			var ended *int64
			var waits []byte
			if err := rows.Scan(&seen, &ended, &waits); err != nil {
				return err
			}
			cycle, err := decodeWaits(waits)
			d := Deadlock{Deadlock: cycle, Seen: timeOf(seen)}
			if ended != nil { // writers observe an end at slightly different times
				d.Seen, d.Ended = timeOf(min(seen, *ended)), timeOf(*ended)
			}
			all = append(all, d)
			return err
		})
	})
	if err != nil {
		return nil, readError(err)
	}
	return all, nil
}

// expireDeadlocks deletes the deadlocks that were last seen before cutoff, and the oldest ones beyond maxDeadlocks. It
// reads first, because there is rarely anything to delete.
func (r *Record) expireDeadlocks(ctx context.Context, cutoff int64) {
	const expired = " FROM lockctl_deadlocks WHERE seen < ? OR seen < (SELECT seen FROM lockctl_deadlocks ORDER BY seen DESC LIMIT 1 OFFSET ?)"
	args, found := []any{cutoff, maxDeadlocks - 1}, 0
	err := withDBTimeout(ctx, func(ctx context.Context) error {
		return r.snapshot(ctx, func(db reader) error {
			if _, readable, err := deadlocksTable.check(ctx, db); err != nil || !readable {
				return err
			}
			return db.row(ctx, "SELECT count(*)"+expired, args, &found)
		})
	})
	if err == nil && found > 0 { // after an error, the next pass tries again
		r.updateOptional(ctx, deadlocksTable, &r.deadlocksErr, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, r.dialect.rebind("DELETE"+expired), args...)
			return err
		})
	}
}
