package record

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
)

const (
	// trimEvery is how often the limits are enforced.
	trimEvery = 10 * time.Second
	// step is how many rows one statement deletes, so that writers wait only briefly.
	step = 500
)

// A trimmer is the state of enforcing the limits. All calls of Follow share one.
type trimmer struct {
	problem atomic.Pointer[error]

	mu              sync.Mutex // guards the fields below
	opened          time.Time  // the origin of uptime
	objects, owners int64      // the IDs at which the search for unreferenced rows continues
	schedule        schedule
	clock           clockGuard
	log             trimLog
}

// trouble returns the error of the latest pass.
func (t *trimmer) trouble() error {
	if problem := t.problem.Load(); problem != nil {
		return *problem
	}
	return nil
}

// trimUntil enforces the limits until ctx is canceled.
func (r *Record) trimUntil(ctx context.Context) {
	t := &r.trimmer
	defer t.ifIdle(t.log.flush)
	tick := time.NewTicker(trimEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		t.ifIdle(func() {
			if err := r.trim(ctx, time.Now(), time.Since(t.opened)); ctx.Err() == nil {
				t.problem.Store(&err) // the next write reports it
			}
		})
	}
}

// ifIdle calls do, unless another call of Follow is using the trimmer.
func (t *trimmer) ifIdle(do func()) {
	if t.mu.TryLock() {
		defer t.mu.Unlock()
		do()
	}
}

// trim deletes what exceeds the limits, oldest first. It never deletes a hold that has not ended. now is the wall clock,
// and uptime is the monotonic time since Open.
func (r *Record) trim(ctx context.Context, now time.Time, uptime time.Duration) error {
	r.trimmer.log.uptime = uptime
	defer r.trimmer.log.flushDue()
	err := r.enforceKeep(ctx, now, uptime)
	if err == nil {
		err = r.deleteAll(ctx, &r.trimmer.log.surplusActs, surplusActs, maxActs)
	}
	if err == nil {
		err = r.sweep(ctx)
	}
	if err == nil {
		err = r.enforceSize(ctx, now, uptime)
	}
	if err == nil && r.dialect == SQLite {
		err = r.vacuum(ctx)
	}
	if err != nil {
		return fmt.Errorf("delete old history: %w", err)
	}
	return nil
}

// A selection is the rows of one table that exceed a limit.
type selection struct {
	table  string
	column string // the time in the primary key
	logged string // an expression for the time that the log reports
	where  string
}

func endedHolds(where string) selection {
	return selection{"lockctl_holds", "since", "since + ended", "ended IS NOT NULL AND " + where}
}

func actsWhere(where string) selection { return selection{"lockctl_acts", "at", "at", where} }

var surplusActs = actsWhere("at < (SELECT at FROM lockctl_acts ORDER BY at DESC LIMIT 1 OFFSET $1)")

// maxActs is how many acts are kept. The size limit deletes only holds, because acts are few and stay useful for longer.
const maxActs = 100_000

// deleteAll deletes the selected rows in batches. It announces the first deletion of a kind beforehand, because the process
// may be killed before it can log a total.
func (r *Record) deleteAll(ctx context.Context, into *deletions, s selection, args ...any) error {
	rows := fmt.Sprintf("SELECT %s, id FROM %s WHERE %s ORDER BY %[1]s LIMIT ", s.column, s.table, s.where)
	if !into.announced {
		var found int
		if err := r.ask(ctx, "SELECT count(*) FROM ("+rows+"1) AS found", args, &found); err != nil || found == 0 {
			return err
		}
		r.trimmer.log.announce(into, "deleting %s %s", into.many, into.why)
	}
	statement := fmt.Sprintf("DELETE FROM %s WHERE (%s, id) IN (%s%d) RETURNING %s", s.table, s.column, rows, step, s.logged)
	for {
		if deleted, err := r.deleteRows(ctx, statement, args, into.add); err != nil || deleted < step {
			return err
		}
	}
}

// deleteRows executes a DELETE statement that returns one number per row. It then pauses for as long as the statement took,
// which leaves the database to writers half of the time.
func (r *Record) deleteRows(ctx context.Context, statement string, args []any, each func(int64)) (deleted int, err error) {
	start := time.Now()
	var returned int64
	err = r.eachRow(ctx, statement, args, []any{&returned}, func() {
		deleted++
		each(returned)
	})
	if err != nil || deleted == 0 {
		return deleted, err
	}
	return deleted, retry.Sleep(ctx, time.Since(start))
}

// eachRow scans each row of a result into columns, and calls each.
func (r *Record) eachRow(ctx context.Context, statement string, args, columns []any, each func()) error {
	return within(ctx, func(ctx context.Context) error {
		rows, err := r.db.QueryContext(ctx, r.dialect.sql(statement), args...)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			if err := rows.Scan(columns...); err != nil {
				return err
			}
			each()
		}
		return rows.Err()
	})
}

// ask reads one row.
func (r *Record) ask(ctx context.Context, statement string, args []any, into ...any) error {
	return within(ctx, func(ctx context.Context) error {
		return r.db.QueryRowContext(ctx, r.dialect.sql(statement), args...).Scan(into...)
	})
}
