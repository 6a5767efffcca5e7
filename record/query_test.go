package record_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// matches is the reference implementation of a query's conditions.
func matches(q record.Query, h record.Hold) bool {
	matchesKind := func(k recipes.Kind) bool {
		return k == h.Kind || k == recipes.KindLock && h.Kind.Family() == recipes.KindLock
	}
	return (q.Name == "" || h.Name == q.Name) && strings.HasPrefix(h.Name, q.Prefix) && (q.Backend == "" || h.Backend == q.Backend) &&
		(q.User == "" || h.Owner.User == q.User) && (len(q.Kinds) == 0 || slices.ContainsFunc(q.Kinds, matchesKind)) &&
		(q.Until.IsZero() || !h.Since.After(q.Until)) && (q.Since.IsZero() || h.Ended.IsZero() || !h.Ended.At.Before(q.Since))
}

// testRandomQueries compares the results of random queries with matches, for both the sorting and the scanning plans.
func testRandomQueries(t *testing.T, d database) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	r := d.record(t, d.open(t), nil)
	long := strings.Repeat("x", 70)
	names := []string{"a", "a%", "a_b", "a/b", "A/b", "a\xff", "a\xffb", "\xff", long, long + "a", long + "b", "b"}
	kinds := []recipes.Kind{recipes.KindMutex, recipes.KindElection, recipes.KindQueue, recipes.KindLock, "own"}
	pick := func(of []string) string { return of[random.IntN(len(of))] }
	var all []record.Hold
	for _, backend := range []string{"one", "two"} {
		var events []recipes.Event
		for i := range 400 {
			h := recipes.HoldRecord{
				Kind: kinds[random.IntN(len(kinds))], Name: pick(names), Token: uint64(i), Session: backend, Owner: recipes.Owner{User: pick([]string{"ann", "bob", "app"})},
				Since: at(float64(random.IntN(100_000))), End: recipes.EndReleased,
			}
			h.Ended.At = h.Since.Add(time.Duration(random.IntN(100)) * time.Second)
			if i%50 == 0 {
				h.Ended.At = h.Since.Add(time.Duration(random.IntN(1000)) * time.Minute)
			}
			if i%100 == 1 {
				h.Ended, h.End = recipes.Moment{}, ""
			}
			if i%3 > 0 {
				h.Granted.At = h.Since.Add(time.Duration(random.IntN(10_000)) * time.Microsecond)
			}
			events = append(events, holdEvent(h))
			all = append(all, record.Hold{Backend: backend, HoldRecord: h})
		}
		require.NoError(t, r.Follow(t.Context(), backend, script(slices.Values(events))))
	}
	latest := func(a, b record.Hold) int {
		return cmp.Or(b.Since.Compare(a.Since), cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)))
	}
	slices.SortFunc(all, latest)
	for i := range 90 {
		var q record.Query
		for _, set := range []func(){
			func() { q.Name = pick(names) }, func() { q.Prefix = pick(names) }, func() { q.Backend = pick([]string{"one", "two", "three"}) },
			func() { q.User = pick([]string{"ann", "Ann"}) }, func() { q.Kinds = []recipes.Kind{kinds[random.IntN(len(kinds))], recipes.KindOnce} },
			func() { q.Since = at(float64(random.IntN(110_000))) }, func() { q.Until = at(float64(random.IntN(110_000))) },
		} {
			if random.IntN(4) == 0 {
				set()
			}
		}
		r.SetSortLimit([]int{-1, 100, 10_000}[i%3])
		q.Limit = -1
		var want []record.Hold
		for _, h := range all {
			if matches(q, h) {
				want = append(want, h)
			}
		}
		got := holds(t, r, q)
		require.True(t, slices.IsSortedFunc(got, func(a, b record.Hold) int { return b.Since.Compare(a.Since) }))
		slices.SortFunc(got, latest)
		require.Equal(t, want, got, "%+v", q)
		stats, err := r.Stats(t.Context(), q)
		require.NoError(t, err)
		sum := record.Sum(want)
		stats.Names, sum.Names = nil, nil // ties make the top names ambiguous
		require.Equal(t, sum, stats)
		q.Limit = 1 + random.IntN(20)
		require.Len(t, holds(t, r, q), min(q.Limit, len(want)))
	}
}
