package record_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

func coverageOf(t *testing.T, r *record.Record, backend string) record.Coverage {
	t.Helper()
	c, err := r.Coverage(t.Context(), backend, record.Period{Until: time.Now().Add(day)})
	require.NoError(t, err)
	return c
}

// recordUntilOutage records a feed that is confirmed up to a time, and then loses its backend.
func recordUntilOutage(t *testing.T, h *history, confirmed time.Time) {
	t.Helper()
	require.NoError(t, h.Follow(t.Context(), "prod", script(func(yield func(recipes.Event) bool) {
		_ = yield(begun) && yield(synced) && yield(reachedEvent(recipes.Position{At: confirmed})) && yield(recipes.Event{Type: recipes.EventLost})
	})))
}

func testCoverage(t *testing.T, d database) {
	h, start := d.history(t), time.Now().UTC().Truncate(time.Second)
	confirmed := start.Add(time.Hour)
	recordUntilOutage(t, h, confirmed)
	c := coverageOf(t, d.record(t, h.db, &record.Options{ReadOnly: true}), "prod")
	require.Len(t, c.Recorded, 1)
	require.WithinRange(t, c.Recorded[0].From, start, time.Now())
	require.Equal(t, confirmed, c.Recorded[0].Until)
	require.Len(t, c.Outages, 1)
	require.WithinRange(t, c.Outages[0].Until, c.Outages[0].From, time.Now())
	require.Zero(t, coverageOf(t, h.Record, "staging"))
	earlier, err := h.Coverage(t.Context(), "prod", record.Period{Until: start.Add(-time.Second)})
	require.NoError(t, err)
	require.Zero(t, earlier)

	ended := start.Add(time.Minute)
	recordHolds(t, h, "prod", recipes.HoldRecord{Kind: recipes.KindMutex, Name: "a", Since: start, Ended: recipes.Moment{At: ended}})
	r := d.record(t, h.db, nil)
	require.NoError(t, r.Trim(t.Context(), start))
	require.Equal(t, c, coverageOf(t, r, "prod"), "nothing has expired")
	require.NoError(t, r.Trim(t.Context(), start.Add(record.DefaultKeep+30*time.Minute)))
	require.Equal(t, record.Coverage{Recorded: c.Recorded, Trimmed: ended}, coverageOf(t, r, "prod"))
}

func testCoverageOfOlderHistory(t *testing.T, d database) {
	h := d.history(t)
	exec(t, h.db, "DROP TABLE lockctl_coverage")
	require.Zero(t, coverageOf(t, h.Record, "prod"))
	recordUntilOutage(t, h, time.Now().Add(time.Hour))
	require.Len(t, coverageOf(t, h.Record, "prod").Recorded, 1)
}
