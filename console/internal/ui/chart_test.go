package ui

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/livetest"
)

func TestChartDistinguishesUnknownFromZero(t *testing.T) {
	t.Parallel()
	unknown := math.NaN()
	c := chart{Title: "Depth", Step: time.Minute, Series: []series{{Name: "Ready", Values: []float64{0, 35, unknown, 10, unknown}}}}
	require.Equal(t, []string{"M0.5 100L1.5 12.5M3 75h1"}, c.paths())
	require.Equal(t, "Depth: the peak is 35", c.summary())
	require.Equal(t, 3, countRows(c))

	c.Series[0].Values = []float64{unknown, unknown}
	require.Contains(t, string(render(timeChart(c))), "No data for this period.")
}

func TestChartStacksBars(t *testing.T) {
	t.Parallel()
	c := chart{Bars: true, Series: []series{{Values: []float64{600, 0}}, {Values: []float64{400, 1}}}}
	require.Equal(t, []string{"M0.1 40h.8v60h-.8z", "M0.1 0h.8v40h-.8zM1.1 99h.8v1h-.8z"}, c.paths(), "a small value is visible")
}

func TestChartHasRoundValueTicks(t *testing.T) {
	t.Parallel()
	labels := func(seconds bool, peak float64) string {
		return strings.Join(chart{Seconds: seconds, Series: []series{{Values: []float64{peak}}}}.valueAxis().labels(), ", ")
	}
	for peak, want := range map[float64]string{0: "1, 0", 0.3: "0.3, 0.2, 0.1, 0", 2: "2, 1, 0", 35: "40, 30, 20, 10, 0", 12_345: "15 k, 10 k, 5 k, 0"} {
		require.Equal(t, want, labels(false, peak))
	}
	for peak, want := range map[float64]string{0.012: "15 ms, 10 ms, 5 ms, 0", 1.2: "1.5 s, 1 s, 0.5 s, 0", 900: "15 min, 10 min, 5 min, 0", 60_000: "18 h, 12 h, 6 h, 0"} {
		require.Equal(t, want, labels(true, peak))
	}
}

func TestChartHasRoundTimeTicks(t *testing.T) {
	t.Parallel()
	labels := func(step time.Duration, n int) (all []string) {
		c := chart{Start: livetest.Noon.Add(7 * time.Second), Step: step, Series: []series{{Values: make([]float64, n)}}}
		for _, tick := range c.timeAxis().ticks() {
			if !tick.Beyond {
				all = append(all, tick.Label)
			}
		}
		return all
	}
	require.Equal(t, []string{"12:00:15", "12:00:30", "12:00:45", "12:01:00"}, labels(time.Second, 60))
	require.Equal(t, []string{"18:00", "2 Mar", "06:00", "12:00"}, labels(time.Hour, 24))
	for _, step := range []time.Duration{time.Second, 10 * time.Second, time.Minute, time.Hour, 24 * time.Hour, 7 * 24 * time.Hour} {
		for n := 5; n <= 100; n++ {
			require.InDelta(t, 4, len(slices.Compact(labels(step, n))), 2, "%d steps of %v", n, step)
		}
	}
}

func TestTrendFitsItsData(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.Apply(livetest.Limiter(1, 0))
	s := h.Object("etcd", livetest.Limiter(1, 0))
	for age, want := range map[time.Duration]int{0: minIntervals, 2 * time.Minute: 13, 20 * time.Minute: 21, 2 * time.Hour: 60} {
		var m detailModel
		m.Trend, m.now = s.Activity.Trend, livetest.Noon.Add(age)
		c := m.recentPeriod().tokenChart()
		require.Equal(t, want, c.length(), age)
		require.Equal(t, want == 60, strings.HasSuffix(c.Title, "last hour"), c.Title)
	}
}

func countRows(c chart) int { return bytes.Count(render(chartTable(c)), []byte(`<th scope="row">`)) }
