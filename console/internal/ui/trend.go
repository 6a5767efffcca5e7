package ui

import (
	"math"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
)

// recentResolution returns the resolution of the first charts of a trend. While the trend is short, an hour would be
// mostly empty.
func recentResolution(since, now time.Time) live.Resolution {
	if now.Sub(since) <= live.TenMinutes.Period() {
		return live.TenMinutes
	}
	return live.Hour
}

func periodName(r live.Resolution) string {
	return map[live.Resolution]string{live.TenMinutes: "last 10 minutes", live.Hour: "last hour", live.Day: "last 24 hours"}[r]
}

// A trendPeriod is one period of a trend, from which charts are made.
type trendPeriod struct {
	resolution live.Resolution
	intervals  []live.Interval
	estimated  bool
	suffix     string // of the titles
}

func newTrendPeriod(t *live.Trend, r live.Resolution, now time.Time) trendPeriod {
	return trendPeriod{r, t.Intervals(r, now), t.Estimated(), ", " + periodName(r)}
}

// minIntervals keeps the first values of a trend from filling a whole chart.
const minIntervals = 6

// from omits the intervals before the recording started.
func (p trendPeriod) from(since time.Time) trendPeriod {
	for len(p.intervals) > minIntervals && !p.intervals[1].Start.After(since) {
		p.intervals, p.suffix = p.intervals[1:], " so far"
	}
	return p
}

func (p trendPeriod) chart(title string, all ...series) chart {
	return chart{Title: title + p.suffix, Start: p.intervals[0].Start, Step: p.resolution.Step(), Series: all}
}

// depths returns a queue's peak numbers of pending items and dead letters in each interval.
func (p trendPeriod) depths() (pending, dead []float64) {
	for _, i := range p.intervals {
		a, b := math.NaN(), math.NaN()
		if i.Observed > 0 {
			a, b = float64(i.Peak.Pending), float64(i.Peak.Dead)
		}
		pending, dead = append(pending, a), append(dead, b)
	}
	return pending, dead
}

// rates returns the outcomes per unit of time in each interval.
func (p trendPeriod) rates(unit time.Duration) (succeeded, failed []float64) {
	for _, i := range p.intervals {
		a, b, ok := i.Rates()
		if !ok {
			a, b = math.NaN(), math.NaN()
		}
		succeeded, failed = append(succeeded, a*unit.Seconds()), append(failed, b*unit.Seconds())
	}
	return succeeded, failed
}

func (p trendPeriod) depthChart() chart {
	pending, dead := p.depths()
	c := p.chart("Peak depth",
		series{Name: "Pending", Tone: toneAccent, Values: pending}, series{Name: "Dead letters", Tone: toneBad, Dashed: true, Values: dead})
	c.Format = func(n float64) string { return strconv.FormatFloat(n, 'f', 0, 64) }
	return c
}

func (p trendPeriod) throughputChart() chart {
	completed, failed := p.rates(time.Minute)
	c := p.chart("Items per minute",
		series{Name: "Completed", Tone: toneOK, Values: completed}, series{Name: "Failed or returned", Tone: toneWarn, Values: failed})
	if p.estimated {
		c = p.chart("Completed items per minute (estimated)", c.Series[0])
	}
	c.Bars, c.Format = true, formatRate
	return c
}

func (p trendPeriod) tokenChart() chart {
	admitted, denied := p.rates(time.Second)
	c := p.chart("Tokens per second",
		series{Name: "Admitted", Tone: toneAccent, Values: admitted}, series{Name: "Rejected", Tone: toneWarn, Values: denied})
	c.Bars, c.Format = true, formatRate
	return c
}

// formatRate is like human.Number, but a low rate does not look like zero.
func formatRate(rate float64) string {
	if rate > 0 && rate < 0.05 {
		return "< 0.1"
	}
	return human.Number(rate)
}

// recentPeriod returns the period of the first charts on the object's page, which must have a trend.
func (m detailModel) recentPeriod() trendPeriod {
	return newTrendPeriod(m.Trend, recentResolution(m.Trend.Since(), m.now), m.now).from(m.Trend.Since())
}

// day returns the last 24 hours of the object's trend. ok is false if the recent period covers all of the trend.
func (m detailModel) day() (p trendPeriod, ok bool) {
	if m.now.Sub(m.Trend.Since()) <= live.Hour.Period() {
		return p, false
	}
	return newTrendPeriod(m.Trend, live.Day, m.now).from(m.Trend.Since()), true
}

func (p trendPeriod) queueCharts() []chart {
	charts := []chart{p.depthChart(), p.throughputChart()}
	for i := range charts {
		charts[i].Small = true
	}
	return charts
}
