package recipes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/timeline"
)

// A recordAge returns the age of a record. A wrong clock on a client must not cut the retention short, so a record is deleted,
// or its key runs again, only when the store's clock or stopwatch shows that it has expired.
type recordAge func(Snapshot[onceRecord]) time.Duration

// byClientClocks is an estimate that needs no request.
func byClientClocks(s Snapshot[onceRecord]) time.Duration { return time.Since(s.At) }

// byStoreClock takes the store's current time, which is zero if it has no clock.
func byStoreClock(now time.Time) recordAge {
	return func(s Snapshot[onceRecord]) time.Duration {
		if now.IsZero() || s.Stored.IsZero() {
			return byClientClocks(s)
		}
		return now.Sub(s.Stored)
	}
}

func byTimeline(t timeline.Timeline) recordAge {
	return func(s Snapshot[onceRecord]) time.Duration { return t.Age(s.Version) }
}

// checkpointInterval is how often the timeline is stored, and thus how much time a restart of the stopwatch loses.
func checkpointInterval(retention time.Duration) time.Duration {
	return min(max(retention/64, time.Second), 10*time.Minute).Truncate(time.Second)
}

// storeAge measures ages for a caller that holds a key's lock.
func (rs onceRecords) storeAge(ctx context.Context, hold *Hold) (recordAge, error) {
	if rs.client.store.stopwatch != nil {
		t, err := rs.advanceTimeline(ctx, false)
		return byTimeline(t), err
	}
	callers, err := rs.client.list(ctx, hold.lock.scope())
	switch {
	case err != nil:
		return nil, fmt.Errorf("once %q: read: %w", rs.name, err)
	case len(callers) == 0: // the lock is lost
		return func(Snapshot[onceRecord]) time.Duration { return 0 }, nil
	}
	return byStoreClock(callers[len(callers)-1].Created), nil
}

// advanceTimeline returns the current timeline, and stores it if a checkpoint is due. With flush, it ensures that the stored
// timeline covers all records so far.
func (rs onceRecords) advanceTimeline(ctx context.Context, flush bool) (timeline.Timeline, error) {
	var first *driver.Reading
	for {
		stored, err := rs.state().Snapshot(ctx)
		if errors.Is(err, ErrConflict) || err == nil && stored.Version == 0 { // the sweeper repairs the state
			return timeline.Timeline{}, nil
		}
		state := stored.Value
		if err != nil || first != nil && state.Timeline.Covers(first.Version) {
			return state.Timeline, err
		}
		reading, err := rs.client.store.stopwatch.ReadStopwatch(ctx)
		if err != nil {
			return timeline.Timeline{}, fmt.Errorf("once %q: measure the age of results: %w", rs.name, rs.client.mapError(err))
		}
		old := storedTimeline(stored)
		state.Timeline = old.Advance(reading, state.Retention)
		if elapsed, ok := old.Until(reading); ok && elapsed < checkpointInterval(state.Retention) && !flush {
			return state.Timeline, nil
		}
		switch _, err = stored.Swap(ctx, state); {
		case !errors.Is(err, ErrConflict):
			return state.Timeline, err
		case !flush:
			return state.Timeline, nil
		case first == nil:
			first = &reading
		}
	}
}

// storedTimeline returns the state's timeline, unless it was copied from a backend with higher versions. New records would
// then seem old.
func storedTimeline(s Snapshot[retentionState]) timeline.Timeline {
	if s.Value.Timeline.Covers(s.Version) {
		return timeline.Timeline{}
	}
	return s.Value.Timeline
}
