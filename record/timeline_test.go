package record_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// timeline queries the two minutes after noon, so each step is a second, unless q has a period.
func timeline(t *testing.T, h *history, q record.TimelineQuery) record.Timeline {
	t.Helper()
	if q.Now.IsZero() {
		q.Period, q.Now = record.Period{From: noon, Until: at(120)}, at(110)
	}
	if q.Lanes == 0 {
		q.Lanes = 10
	}
	found, err := h.Timeline(t.Context(), q)
	require.NoError(t, err)
	return found
}

func describeLanes(found record.Timeline) (lanes []string) {
	for _, l := range found.Lanes {
		lanes = append(lanes, fmt.Sprint(l.Kind, " ", l.Name, " ", l.Total, " lists ", len(l.Holds)))
	}
	return lanes
}

func testTimeline(t *testing.T, d database) {
	const mutex, s = recipes.KindMutex, time.Second
	h := d.history(t)
	lost, twin, lostLater := released(mutex, "z", 50, 70, 74), released(mutex, "z", 50, 74, 75), released(mutex, "a", 100, 100, 130)
	lost.End, lost.Owner.Host, twin.ID, lostLater.End = recipes.EndSession, "CI-3", "twin", recipes.EndSession
	recordHolds(t, h, "prod", lost, twin, lostLater, released(recipes.KindLock, "a", -30, 10, 12), released(mutex, "earlier", -100, -90, -80),
		recipes.HoldRecord{Kind: recipes.KindElection, Name: "leader", Since: at(-7200), Granted: exactly(5)},
		recipes.HoldRecord{Kind: recipes.KindElection, Name: "leader", Since: at(-7200), ID: "standby"},
		recipes.HoldRecord{Kind: recipes.KindQueue, Name: "idle", Since: at(1)}, released(recipes.KindQueue, "a", 1, 3, 4))
	const z, a, queue, leader = "mutex z {2 1 0 5s 44s} lists 2", "mutex a {2 0 0 22s 10s} lists 2", "queue a {1 0 0 1s 0s} lists 1", "election leader {1 0 0 1m45s 0s} lists 1"
	for _, c := range []struct {
		query record.TimelineQuery
		want  []string
	}{
		{record.TimelineQuery{}, []string{z, a, queue, leader}},
		{record.TimelineQuery{Lanes: 2}, []string{z, leader}},
		{record.TimelineQuery{Prefix: "a"}, []string{a, queue}},
		{record.TimelineQuery{Kinds: []recipes.Kind{recipes.KindLock}}, []string{z, a, leader}},
		{record.TimelineQuery{Kinds: []recipes.Kind{recipes.KindElection}}, []string{leader}},
		{record.TimelineQuery{Host: "ci-3"}, []string{"mutex z {1 1 0 4s 20s} lists 1"}},
		{record.TimelineQuery{Host: "ci"}, nil},
		{record.TimelineQuery{Backends: []string{"staging"}}, nil},
		{record.TimelineQuery{Match: func(_, name string) bool { return name == "leader" }}, []string{leader}},
		{record.TimelineQuery{Period: record.Period{From: at(200), Until: at(300)}, Now: at(150)}, nil},
	} {
		require.Equal(t, c.want, describeLanes(timeline(t, h, c.query)), "%+v", c.query)
	}
	require.Zero(t, timeline(t, h, record.TimelineQuery{}).Omitted)
	one := timeline(t, h, record.TimelineQuery{Lanes: 1})
	require.Equal(t, 4, one.Omitted)
	require.Equal(t, record.Usage{Holds: 6, Failures: 1, Held: 133 * s, Waited: 54 * s}, one.Total)
	require.Equal(t, []record.Usage{{Held: s, Waited: s}, {Holds: 1, Failures: 1, Held: s}, {}}, one.Lanes[0].Steps[73:76])

	for _, invalid := range []record.TimelineQuery{{Lanes: 1}, {Period: record.Period{From: noon, Until: at(1)}}} {
		_, err := h.Timeline(t.Context(), invalid)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
}

// busyLock returns 100 holds of a second each, which two hosts take in turn. The first 12 are broken.
func busyLock() (all []recipes.HoldRecord) {
	for i := range 100 {
		h := released(recipes.KindMutex, "busy", float64(i), float64(i), float64(i+1))
		h.Token, h.Owner.Host = uint64(i), fmt.Sprint("web-", i%2)
		if i < 12 {
			h.End = recipes.EndBroken
		}
		all = append(all, h)
	}
	return all
}

func testTimelineSummarizes(t *testing.T, d database) {
	h := d.history(t)
	recordHolds(t, h, "prod", busyLock()...)
	lane := timeline(t, h, record.TimelineQuery{At: at(50.5)}).Lanes[0]
	require.True(t, lane.Summarized)
	require.Equal(t, record.Usage{Holds: 100, Failures: 12, Held: 100 * time.Second}, lane.Total)
	var tokens []uint64
	for _, hold := range lane.Holds {
		tokens = append(tokens, hold.Token)
	}
	require.Equal(t, []uint64{50, 11, 10, 9, 8, 7, 6, 5, 4, 3, 2}, tokens)
}

// testTimelineReadsHostsFromRollups also checks that rollups without owners, as v0.0.3 builds them, are replaced.
func testTimelineReadsHostsFromRollups(t *testing.T, d database) {
	h := d.rolledHistory(t)
	recordHolds(t, h, "prod", busyLock()...)
	requireHost := func(state string) {
		t.Helper()
		require.Equal(t, record.Usage{Holds: 50, Failures: 6, Held: 50 * time.Second}, timeline(t, h, record.TimelineQuery{Host: "web-1"}).Total, state)
	}
	rollUp(t, h.Record)
	for id := range count(t, h.db, "SELECT max(id) FROM lockctl_rollups") {
		var details []byte
		require.NoError(t, h.db.QueryRowContext(t.Context(), d.dialect.Expand("SELECT details FROM lockctl_rollups WHERE id = ?"), id+1).Scan(&details))
		_, err := h.db.ExecContext(t.Context(), d.dialect.Expand("UPDATE lockctl_rollups SET details = ? WHERE id = ?"),
			bytes.Replace(details, []byte("owners"), []byte("unused"), 1), id+1)
		require.NoError(t, err)
	}
	requireHost("from the rows")
	requireTotals(t, h) // reads the owners as an ordinary group, like v0.0.3
	rollUp(t, h.Record)
	exec(t, h.db, "DELETE FROM lockctl_holds WHERE token < 40", "DELETE FROM lockctl_changes")
	requireHost("from the rebuilt rollups")
}

// testTimelineIgnoresRollups compares one scan of the rows with two scans of rollups that are stale, incomplete or current.
func testTimelineIgnoresRollups(t *testing.T, d database) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	g, plain, rolled := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}, d.history(t), d.rolledHistory(t)
	rolled.SetLaneLimit(2)
	for round := range soak.Or(2, 40) {
		var added []recipes.HoldRecord
		for range []int{700, 5}[round%2] {
			h := g.hold()
			h.Owner.Host = pick(g, "a", "b", "\xff")
			added = append(added, h)
		}
		recordHolds(t, plain, "one", added...)
		recordHolds(t, rolled, "one", added...)
		for _, slice := range []time.Duration{0, time.Hour, 0} {
			for range 5 {
				from := pick(g, noon, g.time())
				q := record.TimelineQuery{
					Period: record.Period{From: from, Until: from.Add(pick(g, time.Second, time.Hour, day))}, At: g.time(), Now: g.time(),
					Lanes: 1 + g.IntN(12), Prefix: g.query().Prefix, Host: pick(g, "", "", "A", "\xff"),
				}
				require.Equal(t, timeline(t, plain, q), timeline(t, rolled, q), "%+v", q)
			}
			_, err := rolled.RollUp(t.Context(), slice)
			require.NoError(t, err)
		}
	}
}
