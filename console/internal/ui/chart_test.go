package ui

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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

func TestChartRoundsDurationsInTheirUnit(t *testing.T) {
	t.Parallel()
	for peak, want := range map[float64]float64{35: 40, 900: 20 * 60, 30_000: 10 * 3600} {
		require.InDelta(t, want, chart{Seconds: true, Series: []series{{Values: []float64{peak}}}}.top(), 1e-9)
	}
}

func countRows(c chart) int { return bytes.Count(render(chartTable(c)), []byte(`<th scope="row">`)) }
