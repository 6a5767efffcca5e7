package record

import (
	"context"
	"database/sql"
	"time"

	"github.com/lockctl/lockctl/internal/coverage"
)

// The table lockctl_coverage is optional. Earlier releases ignore it, and recording continues if it cannot be written.
// Each writer has its own rows, which only grow, so a write is safe to repeat.
const (
	createCoverage = `CREATE TABLE IF NOT EXISTS lockctl_coverage (
	backend bigint NOT NULL,
	state   smallint NOT NULL,
	start   bigint NOT NULL,
	stop    bigint NOT NULL,
	PRIMARY KEY (backend, state, start)
){table}`
	upsertCoverage = `INSERT INTO lockctl_coverage AS c (backend, state, start, stop) VALUES {rows}
ON CONFLICT (backend, state, start) DO UPDATE SET stop = {greatest}(c.stop, excluded.stop)`
)

var coverageTable = optionalTable{"lockctl_coverage", createCoverage}

// Values of the state column.
const (
	stateRecorded int64 = iota + 1
	stateOutage
	stateTrimmed // a single row for all backends, whose stop is the latest end of a deleted hold
)

// A Period is a range of time.
type Period struct{ From, Until time.Time }

// Coverage describes when the history of a backend is complete. Outside those periods, the absence of a hold does not
// prove that a lock was free. Periods are sorted by their start, and overlap if several processes followed the backend.
type Coverage struct {
	Recorded []Period  // a process received the backend's events as they happened, and stored them
	Outages  []Period  // a process could not reach the backend
	Trimmed  time.Time // retention has deleted holds that ended up to this time; zero if it has deleted none
}

// Coverage returns the periods of a backend that overlap p. [Record.Follow] stores them about every 15 seconds, and when
// it returns. Releases before v0.1.0 store none. The result is empty if this login cannot read lockctl_coverage.
func (r *Record) Coverage(ctx context.Context, backend string, p Period) (c Coverage, err error) {
	const statement = "SELECT state, start, stop FROM lockctl_coverage WHERE state = ? OR backend IN (" + backendAliases +
		") AND stop >= ? AND start <= ? ORDER BY start"
	err = r.snapshot(ctx, func(db reader) error {
		if _, readable, err := coverageTable.check(ctx, db); err != nil || !readable {
			return err
		}
		return db.each(ctx, statement, []any{stateTrimmed, blob(backend), micros(p.From), micros(p.Until)}, func(rows *sql.Rows) error {
			var state, start, stop int64
			err := rows.Scan(&state, &start, &stop)
			switch found := (Period{timeOf(start), timeOf(stop)}); state {
			case stateRecorded:
				c.Recorded = append(c.Recorded, found)
			case stateOutage:
				c.Outages = append(c.Outages, found)
			case stateTrimmed:
				c.Trimmed = found.Until
			}
			return err
		})
	})
	if err != nil {
		return Coverage{}, readError(err)
	}
	return c, nil
}

// updateCoverage runs a transaction on lockctl_coverage, and reports whether it has succeeded.
func (r *Record) updateCoverage(ctx context.Context, update func(context.Context, *sql.Tx) error) bool {
	return r.updateOptional(ctx, coverageTable, &r.coverageErr, update)
}

// saveCoverage stores the periods that have grown since the previous call. The caller must have written all events that
// arrived before it obtained the periods.
func (f *recorder) saveCoverage(ctx context.Context, periods []coverage.Period) {
	var grown []coverage.Period
	saved := map[coverage.Period]bool{}
	for _, p := range periods {
		saved[p] = true
		if !f.savedCoverage[p] && micros(p.Until) > micros(p.From) {
			grown = append(grown, p)
		}
	}
	if len(grown) == 0 {
		return
	}
	f.mu.Lock()
	service := f.serviceID()
	f.mu.Unlock()
	f.lastCoverage = time.Now()
	ok := f.record.updateCoverage(ctx, func(ctx context.Context, tx *sql.Tx) error {
		id, _, err := f.record.backendID(ctx, tx, f.backend, service)
		if err != nil {
			return err
		}
		var rows [][]any
		for _, p := range grown {
			state := stateRecorded
			if p.Outage {
				state = stateOutage
			}
			rows = append(rows, []any{id, state, micros(p.From), micros(p.Until)})
		}
		return f.record.dialect.insert(ctx, tx, upsertCoverage, rows, nil)
	})
	if ok {
		f.savedCoverage = saved
	}
}

// saveTrimmed records up to when the limits have deleted holds, so that those times do not appear idle.
func (r *Record) saveTrimmed(ctx context.Context) {
	t := &r.trimmer
	until := max(t.log.expiredHolds.latest, t.log.surplusHolds.latest)
	if until > t.savedTrimmed && r.updateCoverage(ctx, func(ctx context.Context, tx *sql.Tx) error {
		return r.dialect.insert(ctx, tx, upsertCoverage, [][]any{{int64(0), stateTrimmed, unknownTime, until}}, nil)
	}) {
		t.savedTrimmed = until
	}
}

// expireCoverage deletes the periods that ended before cutoff. They take little space, so it runs at most hourly.
func (r *Record) expireCoverage(ctx context.Context, cutoff int64) {
	if cutoff < r.trimmer.coverageCutoff+hourMicros {
		return
	}
	r.trimmer.coverageCutoff = cutoff
	r.updateCoverage(ctx, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, r.dialect.rebind("DELETE FROM lockctl_coverage WHERE state <> ? AND stop < ?"), stateTrimmed, cutoff)
		return err
	})
}
