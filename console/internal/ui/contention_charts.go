package ui

import (
	"math"
	"slices"
	"time"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/record"
)

func (r ContentionReport) chart(title string, all ...series) chart {
	return chart{Title: title, Start: r.Trend.Start, Step: r.Trend.Step, Series: all}
}

// series returns a value for each step. A step is unknown rather than zero if it precedes the history, or if nothing
// is recorded for it and no console observed it.
func (r ContentionReport) series(name string, t tone, value func(record.Activity) float64) series {
	s := series{Name: name, Tone: t}
	for i, a := range r.Trend.Steps {
		v, end := value(a), r.Trend.Start.Add(time.Duration(i+1)*r.Trend.Step)
		if isIdle(a) && (r.Recorded.IsZero() || !end.After(r.Recorded) || !r.observed(end.Add(-r.Trend.Step), end)) {
			v = math.NaN()
		}
		s.Values = append(s.Values, v)
	}
	return s
}

// observed reports whether a console observed all selected backends during the elapsed part of a period.
func (r ContentionReport) observed(from, until time.Time) bool {
	if until.After(r.Until) {
		until = r.Until
	}
	return !slices.ContainsFunc(r.Backends, func(b BackendPast) bool { return len(b.Coverage.Gaps(history.Period{From: from, Until: until})) > 0 })
}

func (r ContentionReport) percentileChart(title string, times func(record.Activity) record.Times) chart {
	percentile := func(of func(record.Times) time.Duration) func(record.Activity) float64 {
		return func(a record.Activity) float64 {
			if times(a).Count == 0 {
				return math.NaN()
			}
			return of(times(a)).Seconds()
		}
	}
	median := r.series("p50", toneMuted, percentile(func(t record.Times) time.Duration { return t.P50 }))
	median.Dashed = true
	c := r.chart(title, median, r.series("p99", toneAccent, percentile(func(t record.Times) time.Duration { return t.P99 })))
	c.Seconds = true
	return c
}

func (r ContentionReport) waitChart() chart {
	return r.percentileChart("Wait time", func(a record.Activity) record.Times { return a.Waits })
}

func (r ContentionReport) holdChart() chart {
	return r.percentileChart("Hold time", func(a record.Activity) record.Times { return a.Held })
}

func (r ContentionReport) barChart(title string, all ...series) chart {
	c := r.chart(title+" per "+stepName(r.Trend.Step), all...)
	c.Bars, c.Small, c.Format = true, true, formatWhole
	return c
}

func (r ContentionReport) totalWaitChart() chart {
	c := r.barChart("Total wait", r.series("Total wait", toneWarn, func(a record.Activity) float64 { return a.Waited.Seconds() }))
	c.Seconds = true
	return c
}

func (r ContentionReport) holdsChart() chart {
	return r.barChart("Holds", r.series("Holds", toneAccent, func(a record.Activity) float64 { return float64(a.Holds) }))
}

func (r ContentionReport) failuresChart() chart {
	outcomes := func(n, unknown int64) float64 {
		if n == 0 && unknown > 0 {
			return math.NaN()
		}
		return float64(n)
	}
	c := r.barChart("",
		r.series("Lost holds", toneBad, func(a record.Activity) float64 { return outcomes(a.Lost, a.Unknown) }),
		r.series("Abandoned waits", toneMuted, func(a record.Activity) float64 { return outcomes(a.GaveUp, a.Unknown) }))
	c.Title = "Failures"
	return c
}
