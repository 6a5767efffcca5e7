package record_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

func contention(t *testing.T, h *history, q record.ContentionQuery) record.Contention {
	t.Helper()
	found, err := h.Contention(t.Context(), q)
	require.NoError(t, err)
	return found
}

// twoMinutes selects the two minutes after noon, and compares them with the two before.
var twoMinutes = record.ContentionQuery{Since: noon, Step: time.Minute, Steps: 2, Now: at(110), Compare: true, Top: 10}

// released returns a hold with exact times, in seconds after noon.
func released(kind recipes.Kind, name string, since, granted, ended float64) recipes.HoldRecord {
	return recipes.HoldRecord{Kind: kind, Name: name, Since: at(since), Granted: exactly(granted), Ended: exactly(ended), End: recipes.EndReleased}
}

func recordHolds(t *testing.T, h *history, backend string, holds ...recipes.HoldRecord) {
	t.Helper()
	var events []recipes.Event
	for _, hold := range holds {
		events = append(events, holdEvent(hold))
	}
	require.NoError(t, h.Follow(t.Context(), backend, script(slices.Values(events))))
}

func testContention(t *testing.T, d database) {
	const mutex, s = recipes.KindMutex, time.Second
	h := d.history(t)
	require.Equal(t, record.Contention{Steps: make([]record.Activity, 2)}, contention(t, h, twoMinutes))
	broken, unobserved := released(mutex, "a", 50, 70, 74), released("custom", "b", 1, 50, 55)
	broken.End, unobserved.End, unobserved.Granted.After = recipes.EndBroken, recipes.EndUnknown, at(4)
	recordHolds(t, h, "prod",
		released(mutex, "a", -30, 10, 12), broken, unobserved,
		recipes.HoldRecord{Kind: mutex, Name: "a", Since: at(61), Ended: exactly(66), End: recipes.EndReleased},
		recipes.HoldRecord{Kind: recipes.KindSemaphore, Name: "still waiting", Since: at(-7200)},
		released(mutex, "free", 20, 20.001953125, 21.001953125), released(mutex, "earlier", -100, -90, -80),
		released(recipes.KindElection, "leader", -500, 5, 6), released(recipes.KindJob, "job", -500, 5, 6), released(recipes.KindQueue, "queue", -500, 5, 6),
	)
	got := contention(t, h, twoMinutes)
	require.Equal(t, []record.ContendedLock{
		{Backend: "prod", Kind: recipes.KindSemaphore, Name: "still waiting", Waits: 1, Waited: 110 * s, Longest: 7310 * s, Previous: 120 * s},
		{Backend: "prod", Kind: mutex, Name: "a", Holds: 2, Waits: 3, GaveUp: 1, Waited: 35 * s, Longest: 40 * s, Previous: 30 * s},
		{Backend: "prod", Kind: "custom", Name: "b", Holds: 1, Waits: 1, Waited: 3 * s, Longest: 3 * s},
	}, got.Locks)
	require.Equal(t, 3, got.Contended)
	require.Equal(t, record.Activity{
		Holds: 1, GaveUp: 1, Lost: 1, Waited: 65 * s,
		Waits: record.Times{Count: 1, Mean: 20 * s, P50: 20 * s, P99: 20 * s, Most: 20 * s},
		Held:  record.Times{Count: 1, Mean: 4 * s, P50: 4 * s, P99: 4 * s, Most: 4 * s},
	}, got.Steps[1])
	require.Equal(t, []time.Duration{83 * s, 148 * s, 160 * s}, []time.Duration{got.Steps[0].Waited, got.Total.Waited, got.Previous.Waited})
	require.Equal(t, []int64{4, 1, 3, 1}, []int64{got.Total.Holds, got.Total.Unknown, got.Total.Waits.Count, got.Previous.Holds})
	require.Equal(t, record.Times{Count: 3, Mean: 2333333 * time.Microsecond, P50: 2 * s, P99: 4 * s, Most: 4 * s}, got.Total.Held)
	require.Equal(t, at(-80), got.Recorded, "a wait that started earlier does not extend the history")

	recordHolds(t, h, "prod", released(mutex, "old", -9000, -9000, -8000))
	require.Equal(t, at(-120), contention(t, h, twoMinutes).Recorded)
	q := twoMinutes
	q.Top, q.Compare = 1, false
	got = contention(t, h, q)
	require.Len(t, got.Locks, 1)
	require.Zero(t, got.Previous)
	require.Equal(t, noon, got.Recorded)

	for _, invalid := range []record.ContentionQuery{{Step: s}, {Steps: 1}, {Step: s, Steps: record.MaxSteps + 1}, {Step: 1, Steps: 1}, {Step: 200 * 365 * day, Steps: 2}} {
		_, err := h.Contention(t.Context(), invalid)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
}

// testContentionFilter checks that a filter has the same result as a history that contains nothing else.
func testContentionFilter(t *testing.T, d database) {
	only, all := d.history(t), d.rolledHistory(t)
	for _, h := range []*history{only, all} {
		recordHolds(t, h, "prod", released(recipes.KindMutex, "team/a", 1, 5, 6))
	}
	recordHolds(t, all, "staging", released(recipes.KindMutex, "team/a", 2, 50, 60))
	all.add(t, -300, 100, time.Second, func(h *recipes.HoldRecord, _ int) { h.Granted.At = h.Since.Add(time.Second) })
	want := contention(t, only, twoMinutes)
	byMatch, byName, byPrefix := twoMinutes, twoMinutes, twoMinutes
	byMatch.Match = func(backend, name string) bool { return backend == "prod" && strings.HasPrefix(name, "team/") }
	byName.Name, byName.Backends, byPrefix.Prefix, byPrefix.Backends = "team/a", []string{"prod"}, "team/", []string{"prod", "missing"}
	for range 2 {
		for _, q := range []record.ContentionQuery{byMatch, byName, byPrefix} {
			require.Equal(t, want, contention(t, all, q))
		}
		rollUp(t, all.Record)
	}
}

// testContentionMergesObjects checks a lock that was recorded under two names of its backend, and with an unknown kind.
func testContentionMergesObjects(t *testing.T, d database) {
	h := d.history(t)
	recordHolds(t, h, "first", released(recipes.KindMutex, "a", 1, 2, 3), released(recipes.KindLock, "a", 4, 4, 5))
	recordHolds(t, h, "second", released(recipes.KindLock, "a", 6, 8, 9))
	require.Len(t, contention(t, h, twoMinutes).Locks, 2)
	exec(t, h.db, "UPDATE lockctl_backends SET same = 1 WHERE id > 1")
	want := record.ContendedLock{Backend: "first", Kind: recipes.KindMutex, Name: "a", Holds: 3, Waits: 2, Waited: 3 * time.Second, Longest: 2 * time.Second}
	require.Equal(t, []record.ContendedLock{want}, contention(t, h, twoMinutes).Locks)
	q := twoMinutes
	q.Backends, q.Match, want.Backend = []string{"first", "second"}, func(backend, _ string) bool { return backend == "second" }, "second"
	require.Equal(t, []record.ContendedLock{want}, contention(t, h, q).Locks)
}

func (g *generator) contentionQuery() record.ContentionQuery {
	q := g.query()
	c := record.ContentionQuery{
		Since: g.time(), Step: pick(g, 90*time.Second, time.Hour), Steps: 1 + g.IntN(20), Now: g.time(), Compare: g.IntN(2) == 0, Top: g.IntN(12),
		Name: q.Name, Prefix: q.Prefix, Backends: pick(g, nil, nil, []string{"two"}),
	}
	if hidden := pick(g, generatedNames...); g.IntN(2) == 0 {
		c.Match = func(_, name string) bool { return name != hidden }
	}
	return c
}

// testContentionIgnoresRollups changes holds at random, and compares the results without rollups with those from
// rollups that are stale, incomplete or current.
func testContentionIgnoresRollups(t *testing.T, d database) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	g, plain, rolled := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}, d.history(t), d.rolledHistory(t)
	for round := range soak.Or(3, 60) {
		for _, backend := range []string{"one", "two"} {
			var changed []recipes.HoldRecord
			for range []int{200, 2, 0}[round%3] {
				changed = append(changed, g.hold())
			}
			for _, old := range holds(t, plain, record.Query{Backend: backend, Limit: -1}) {
				if g.IntN(60) == 0 {
					g.end(&old.HoldRecord)
					changed = append(changed, old.HoldRecord)
				}
			}
			remove := fmt.Sprint("DELETE FROM lockctl_holds WHERE token % 150 = ", g.IntN(150))
			for _, h := range []*history{plain, rolled} {
				recordHolds(t, h, backend, changed...)
				exec(t, h.db, remove)
			}
		}
		for _, slice := range []time.Duration{0, time.Hour, 0} {
			for range 8 {
				q := g.contentionQuery()
				require.Equal(t, contention(t, plain, q), contention(t, rolled, q), "%+v", q)
			}
			_, err := rolled.RollUp(t.Context(), slice)
			require.NoError(t, err)
		}
	}
	require.Zero(t, count(t, plain.db, "SELECT count(*) FROM lockctl_segments"))
}

// testContentionReadsRollups checks that a query needs no rows that are rolled up, with enough holds for histograms.
func testContentionReadsRollups(t *testing.T, d database) {
	h := d.history(t)
	h.add(t, 1, 5500, 15*time.Millisecond, func(h *recipes.HoldRecord, n int) { h.Since = h.Since.Add(-time.Duration(n) * time.Microsecond) })
	want := contention(t, h, twoMinutes)
	require.True(t, want.Total.Waits.Approximate)
	require.InEpsilon(t, 2750*time.Microsecond, want.Total.Waits.P50, 0.004)
	require.InEpsilon(t, 5445*time.Microsecond, want.Total.Waits.P99, 0.004)
	rollUp(t, h.Record)
	exec(t, h.db, "DELETE FROM lockctl_holds WHERE token <= 4000", "DELETE FROM lockctl_changes")
	require.Equal(t, want, contention(t, h, twoMinutes))

	exec(t, h.db, "UPDATE lockctl_rollups SET details = substr(details, 1, length(details) - 1)")
	_, err := h.Contention(t.Context(), twoMinutes)
	require.ErrorContains(t, err, "a rollup is corrupt")
}
