package record

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/oneline"
)

const (
	// trimInterval is how often the limits are enforced.
	trimInterval = 10 * time.Second
	// deleteBatchSize is how many rows one statement deletes. It is small, so that writers wait only briefly.
	deleteBatchSize = 500
)

// A trimmer holds the state for enforcing the limits. All calls to Follow share one.
type trimmer struct {
	err atomic.Pointer[error]

	mu                    sync.Mutex // guards the fields below
	opened                time.Time  // the origin of uptime
	nextObject, nextOwner int64      // the IDs at which the search for unreferenced rows continues
	savedTrimmed          int64      // see saveTrimmed
	coverageCutoff        int64      // see expireCoverage
	schedule              schedule
	clock                 clockGuard
	log                   trimLog
}

// lastError returns the error of the latest pass.
func (t *trimmer) lastError() error {
	if err := t.err.Load(); err != nil {
		return *err
	}
	return nil
}

// trimLoop enforces the limits until ctx is canceled.
func (r *Record) trimLoop(ctx context.Context) {
	t := &r.trimmer
	defer t.ifIdle(t.log.flush)
	tick := time.NewTicker(trimInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		t.ifIdle(func() {
			if err := r.trim(ctx, time.Now(), time.Since(t.opened)); ctx.Err() == nil {
				t.err.Store(&err) // the next write reports it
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

// trim deletes the history that exceeds the limits, oldest first. It never deletes a hold that has not ended. now is
// the wall clock, and uptime is the monotonic time since Open.
func (r *Record) trim(ctx context.Context, now time.Time, uptime time.Duration) error {
	r.trimmer.log.uptime = uptime
	defer r.trimmer.log.flushDue()
	if err := r.roller.err.Load(); err != nil {
		r.trimmer.log.warn("rollups", "statistics may be slow, because the rollups cannot be maintained: %v", oneline.Error(*err))
	}
	r.warnOfOptional(coverageTable, &r.coverageErr, "outages and recorded periods")
	r.warnOfOptional(deadlocksTable, &r.deadlocksErr, "deadlocks")
	defer r.saveTrimmed(ctx)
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

// A selection describes the rows of one table that exceed a limit.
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

// maxActs is the maximum number of audit entries. The size limit deletes only holds, because audit entries are few and
// stay useful for longer.
const maxActs = 100_000

// deleteAll deletes the selected rows in batches. It logs the first deletion of each kind in advance, because the
// process may be killed before it can log a total.
func (r *Record) deleteAll(ctx context.Context, into *deletions, s selection, args ...any) error {
	rows := fmt.Sprintf("SELECT %s, id FROM %s WHERE %s ORDER BY %[1]s LIMIT ", s.column, s.table, s.where)
	if !into.announced {
		var found int
		if err := r.queryRow(ctx, "SELECT count(*) FROM ("+rows+"1) AS found", args, &found); err != nil || found == 0 {
			return err
		}
		r.trimmer.log.announce(into, "deleting %s %s", into.plural, into.reason)
	}
	statement := fmt.Sprintf("DELETE FROM %s WHERE (%s, id) IN (%s%d) RETURNING %s", s.table, s.column, rows, deleteBatchSize, s.logged)
	for {
		if deleted, err := r.deleteRows(ctx, statement, args, into.add); err != nil || deleted < deleteBatchSize {
			return err
		}
	}
}

// deleteRows executes a DELETE statement that returns one number per row. It then pauses for as long as the statement
// took, so that writers get at least half of the database's time.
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
	return withDBTimeout(ctx, func(ctx context.Context) error {
		rows, err := r.db.QueryContext(ctx, r.dialect.expand(statement), args...)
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

// queryRow scans a single row.
func (r *Record) queryRow(ctx context.Context, statement string, args []any, into ...any) error {
	return withDBTimeout(ctx, func(ctx context.Context) error {
		return r.db.QueryRowContext(ctx, r.dialect.expand(statement), args...).Scan(into...)
	})
}
