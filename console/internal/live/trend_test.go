package live_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/livetest"
	"github.com/lockctl/lockctl/recipes"
)

// queueWith returns a queue with the items, and a claim for each item that has a worker.
func queueWith(idleWorkers int, items ...*recipes.ItemInfo) recipes.Object {
	o := recipes.Object{Kind: recipes.KindQueue, Name: "mail"}
	for _, item := range items {
		if item.Worker != nil {
			o.Entries, o.Holding = append(o.Entries, recipes.Entry{ID: "claim-" + item.ID, Part: item.ID}), o.Holding+1
		}
	}
	for i := range idleWorkers {
		o.Entries = append(o.Entries, recipes.Entry{ID: fmt.Sprint("idle-", i)})
	}
	if len(items)+idleWorkers > 0 {
		o.State = recipes.QueueState{Items: items}
	}
	return o
}

func ready(id string) *recipes.ItemInfo { return &recipes.ItemInfo{ID: id} }
func taken(id string) *recipes.ItemInfo {
	return &recipes.ItemInfo{ID: id, Attempts: 1, Worker: &recipes.Owner{}}
}
func dead(id string) *recipes.ItemInfo { return &recipes.ItemInfo{ID: id, Attempts: 1, Dead: "failed"} }

func trendOf(f *livetest.Fixture, o recipes.Object) *live.Trend {
	return f.Object("etcd", o).Activity.Trend
}

// describeDepths returns the peak depth in each of the last n minutes, or "?" if the minute was not observed.
func describeDepths(f *livetest.Fixture, n int) (all []string) {
	intervals := trendOf(f, queueWith(0)).Intervals(live.Hour, f.Clock)
	for _, i := range intervals[len(intervals)-n:] {
		all = append(all, fmt.Sprintf("%d+%d", i.Peak.Pending, i.Peak.Dead))
		if i.Observed == 0 {
			all[len(all)-1] = "?"
		}
	}
	return all
}

func TestTrendHasGapsForUnobservedTime(t *testing.T) {
	t.Parallel()
	f := livetest.New(t)
	at := func(d time.Duration) { f.Clock = livetest.Noon.Add(d) }
	f.Apply(queueWith(0, ready("a"), ready("b"), ready("c"), dead("z")))
	f.Apply(queueWith(0, taken("a"), dead("z")))
	at(2 * time.Minute)
	f.Lost(errors.New("unreachable"))
	at(3*time.Minute + time.Second)
	require.Equal(t, []string{"?", "3+1", "1+1", "?", "?"}, describeDepths(f, 5))
	_, _, ok := trendOf(f, queueWith(0)).Recent(f.Clock).Rates()
	require.False(t, ok)

	at(4 * time.Minute)
	f.Apply(queueWith(0, ready("d"), ready("e")))
	f.Synced()
	at(5*time.Minute + time.Second)
	require.Equal(t, []string{"?", "?", "2+1", "2+0"}, describeDepths(f, 4))
	require.Zero(t, trendOf(f, queueWith(0)).Recent(f.Clock).Outcomes, "the time of a change during an outage is unknown")
}

func TestTrendCoversOneDay(t *testing.T) {
	t.Parallel()
	f := livetest.New(t)
	for second := 0; second < 26*3600; second += 20 {
		f.Clock = livetest.Noon.Add(time.Duration(second) * time.Second)
		f.Apply(livetest.Limiter(3*second, second))
	}
	trend := trendOf(f, livetest.Limiter(0, 0))
	for _, r := range []live.Resolution{live.Hour, live.Day} {
		intervals := trend.Intervals(r, f.Clock)
		require.Equal(t, r.Period(), time.Duration(len(intervals))*r.Step())
		for _, i := range intervals[:len(intervals)-1] {
			admitted, denied, ok := i.Rates()
			require.Equal(t, []any{3.0, 1.0, true}, []any{admitted, denied, ok})
		}
	}
}

func TestTrendSurvivesAnEmptyQueue(t *testing.T) {
	t.Parallel()
	f := livetest.New(t)
	f.Apply(queueWith(0, ready("a")))
	trend := trendOf(f, queueWith(0))
	f.Apply(queueWith(0))
	for i := range live.MaxRemoved + 1 { // evicts the queue from the model
		f.Hold(fmt.Sprint(i), "a")
		f.Hold(fmt.Sprint(i))
	}
	f.Apply(queueWith(0, ready("b")))
	require.Same(t, trend, trendOf(f, queueWith(0)))
}

func TestEstimatedThroughputIgnoresRemovals(t *testing.T) {
	t.Parallel()
	busy, delayed := taken("a"), &recipes.ItemInfo{ID: "later", Due: livetest.Noon.Add(time.Hour)}
	for name, test := range map[string]struct {
		before, after recipes.Object
		want          int64
	}{
		"acknowledged":              {queueWith(0, taken("a"), ready("b")), queueWith(0, taken("b")), 1},
		"claims were skipped":       {queueWith(0, taken("a"), ready("b"), ready("c")), queueWith(1), 3},
		"taken by an idle worker":   {queueWith(1, ready("a")), queueWith(1), 1},
		"returned":                  {queueWith(0, taken("a")), queueWith(0, ready("a")), 0},
		"became a dead letter":      {queueWith(0, taken("a")), queueWith(1, dead("a")), 0},
		"removed without workers":   {queueWith(0, ready("a")), queueWith(0), 0},
		"removed with busy workers": {queueWith(0, busy, ready("b")), queueWith(0, busy), 0},
		"removed while not ready":   {queueWith(1, delayed, dead("z")), queueWith(1), 0},
	} {
		f := livetest.New(t)
		f.Apply(test.before)
		f.Apply(test.after)
		require.Equal(t, test.want, trendOf(f, test.after).Recent(f.Clock).Succeeded, name)
	}
}

func TestKeysCountInTheTrendOfTheirLimiter(t *testing.T) {
	t.Parallel()
	key := func(name string, admitted, denied int) recipes.Object {
		record := fmt.Appendf(nil, `{"of":"api","admitted":%d,"denied":%d}`, admitted, denied)
		return recipes.Object{Kind: recipes.KindLimiter, Name: "api/" + name, State: recipes.LimiterState{Record: record}}
	}
	f := livetest.New(t)
	f.Lost(errors.New("unreachable"))
	f.Apply(key("ann", 1000, 1000)) // only a baseline
	f.Apply(livetest.Limiter(500, 0))
	f.Synced()
	before := f.Object("etcd", livetest.Limiter(0, 0))
	f.Clock = f.Clock.Add(10 * time.Second)
	f.Apply(key("ann", 1010, 1001))
	f.Apply(key("bob", 20, 2))
	require.NotSame(t, before, f.Object("etcd", before.Object), "the limiter's page should be updated")
	require.Equal(t, live.Outcomes{Succeeded: 30, Failed: 3}, before.Activity.Trend.Recent(f.Clock).Outcomes)
	require.Nil(t, trendOf(f, key("ann", 0, 0)))
}
