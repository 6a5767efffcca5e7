package record

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/database/publication"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// rollupInterval is how often the rollups are checked if few holds are written.
	rollupInterval = 10 * time.Second
	// rollupSlice is the time after which a pass starts no further segment, so that recording can continue.
	rollupSlice = 300 * time.Millisecond
	// maxRollupBackoff is the longest pause after failed passes.
	maxRollupBackoff = 10 * time.Minute
	// settleTime is the age below which holds are not rolled up, because many of them have not ended.
	settleTime = 5 * time.Second
	// A segment is rebuilt at once if it has rebuildChanges changes, and otherwise every refreshInterval. Queries are
	// correct either way, but deleted holds must not remain in the rollups for long.
	rebuildChanges  = 64
	refreshInterval = 5 * time.Minute
)

// A roller schedules the maintenance of the rollups. All calls to Follow share one.
type roller struct {
	written atomic.Int64          // holds written since the previous pass
	err     atomic.Pointer[error] // set while passes keep failing

	mu                    sync.Mutex // guards the fields below
	nextPass, nextRefresh time.Time
	backoff               time.Duration // zero unless the previous pass failed
}

// rollUpIfDue runs a pass if one is due. The writer calls it between batches, so that the two never compete for
// SQLite's write lock and the rollups keep up with any rate of writes.
func (r *Record) rollUpIfDue(ctx context.Context) {
	s := &r.roller
	if !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()
	now := time.Now()
	if now.Before(s.nextPass) && (s.backoff > 0 || s.written.Load() < int64(r.sizes.minSegment)) {
		return
	}
	s.written.Store(0)
	refresh, done := !now.Before(s.nextRefresh), false
	err := withDBTimeout(ctx, func(ctx context.Context) (err error) {
		done, err = r.rollUp(ctx, now, refresh, rollupSlice)
		return err
	})
	switch {
	case ctx.Err() != nil:
	case err != nil:
		if s.backoff > 0 { // a single failure can be a conflict with another writer
			s.err.Store(&err)
		}
		s.backoff = min(max(2*s.backoff, rollupInterval), maxRollupBackoff)
		s.nextPass = time.Now().Add(s.backoff)
	default:
		s.err.Store(nil)
		s.backoff, s.nextPass = 0, now
		if done {
			s.nextPass = now.Add(rollupInterval)
		}
		if done && refresh {
			s.nextRefresh = now.Add(refreshInterval)
		}
	}
}

// rollUp builds missing segments and rebuilds changed ones, for about as long as slice. With refresh, one change is
// enough for a rebuild. It reports whether this process has nothing left to do.
func (r *Record) rollUp(ctx context.Context, now time.Time, refresh bool, slice time.Duration) (done bool, err error) {
	if err := r.requireRollups(ctx); err != nil {
		return false, err
	}
	b := builder{Record: r}
	spans, err := b.plan(ctx, refresh)
	if err != nil {
		return false, err
	}
	deadline := time.Now().Add(slice)
	for _, s := range spans {
		for s.start < s.stop {
			stop, err := b.cut(ctx, s)
			if err != nil {
				return false, err
			}
			if s.stop == allTime.stop && stop > micros(now.Add(-settleTime)) {
				break
			}
			if err := b.build(ctx, span{s.start, stop}); errors.Is(err, errOtherBuilder) {
				return true, nil
			} else if err != nil || time.Now().After(deadline) {
				return false, err
			}
			s.start = stop
		}
	}
	return true, nil
}

// requireRollups installs the rollups if necessary, and checks that this login can maintain them.
func (r *Record) requireRollups(ctx context.Context) error {
	switch status, err := checkRollups(ctx, reader{r.db, r.dialect}); {
	case err != nil:
		return err
	case !status.installed:
		if err := installRollups(ctx, r.db, r.dialect, publication.Always); errors.Is(err, recipes.ErrInvalid) {
			return err
		} else if err != nil {
			return fmt.Errorf("create their tables and triggers, which requires the owner of lockctl_holds: %w", err)
		}
	case !status.writable:
		return errors.New("this login lacks privileges; grant it SELECT, INSERT, UPDATE and DELETE on " + rollupTableNames)
	}
	return nil
}

// plan returns the spans that need new segments, and reads the generation on which they are based.
func (b *builder) plan(ctx context.Context, refresh bool) (spans []span, err error) {
	err = b.snapshot(ctx, func(db reader) error {
		if err := db.row(ctx, "SELECT value FROM lockctl_rollup_state WHERE name = 'generation'", nil, &b.generation); err != nil {
			return err
		}
		segments, err := listSegments(ctx, db, allTime.stop)
		if err != nil {
			return err
		}
		for _, gap := range gaps(segments) {
			const statement = `SELECT EXISTS (SELECT 1 FROM lockctl_holds WHERE since >= ? AND since < ?)
	OR EXISTS (SELECT 1 FROM lockctl_changes WHERE since >= ? AND since < ?)`
			var used bool
			if err := db.row(ctx, statement, []any{gap.start, gap.stop, gap.start, gap.stop}, &used); err != nil {
				return err
			}
			if used {
				spans = append(spans, gap)
			}
		}
		var outdated map[int64]bool
		if refresh {
			outdated, err = segmentsWithoutOwners(ctx, db)
		}
		for _, s := range segments {
			if s.changes >= rebuildChanges || refresh && s.changes > 0 || outdated[s.start] {
				spans = append(spans, s.span)
			}
		}
		return err
	})
	return spans, err
}
