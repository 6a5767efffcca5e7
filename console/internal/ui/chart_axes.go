package ui

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/a-h/templ"
)

const secondsPerDay = 24 * 3600

// clockSteps are the round numbers of seconds up to a day. Each divides a day.
var clockSteps = []float64{1, 2, 3, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 2 * 3600, 3 * 3600, 6 * 3600, 12 * 3600, secondsPerDay}

// roundNumber rounds a positive number up to 1, 2 or 5 times a power of ten.
func roundNumber(n float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(n)))
	for _, factor := range []float64{1, 2, 5} {
		if factor*unit >= n {
			return factor * unit
		}
	}
	return 10 * unit
}

// roundSeconds is like roundNumber for a duration.
func roundSeconds(n float64) float64 {
	if n < 1 {
		return roundNumber(n)
	}
	if i, _ := slices.BinarySearch(clockSteps, n); i < len(clockSteps) {
		return clockSteps[i]
	}
	return secondsPerDay * roundNumber(n/secondsPerDay)
}

// An axisUnit abbreviates the labels of a value axis.
type axisUnit struct {
	size   float64
	suffix string
}

var (
	numberUnits  = []axisUnit{{1, ""}, {1e3, " k"}, {1e6, " M"}}
	secondsUnits = []axisUnit{{1e-3, " ms"}, {1, " s"}, {60, " min"}, {3600, " h"}, {secondsPerDay, " d"}}
)

// A valueAxis divides the range from zero to at least a chart's peak into equal, round steps.
type valueAxis struct {
	step  float64
	steps int
	unit  axisUnit
}

func (c chart) valueAxis() valueAxis {
	peak, maxSteps := c.peak(), 5.0
	if !(peak > 0) || math.IsInf(peak, 0) {
		peak, maxSteps = 1, 1
	} else if c.Small {
		maxSteps = 3
	}
	step, units := roundNumber(peak/maxSteps), numberUnits
	if c.Seconds {
		step, units = roundSeconds(peak/maxSteps), secondsUnits
	} else if !slices.ContainsFunc(c.Series, series.hasFractions) {
		step = max(step, 1)
	}
	a := valueAxis{step, int(math.Ceil(peak/step - 1e-9)), units[0]}
	for _, unit := range units {
		if unit.size <= step || (unit.size == 1 || !c.Seconds && unit.size > 1e3) && a.top() >= unit.size { // "1.5 s" instead of "1500 ms"
			a.unit = unit
		}
	}
	return a
}

func (s series) hasFractions() bool {
	return slices.ContainsFunc(s.Values, func(v float64) bool { return v > math.Floor(v) })
}

func (a valueAxis) top() float64 { return a.step * float64(a.steps) }

// labels returns the label of each gridline, from the top down.
func (a valueAxis) labels() (labels []string) {
	for i := a.steps; i > 0; i-- { // the precision of float32 hides rounding errors
		labels = append(labels, strconv.FormatFloat(float64(i)*a.step/a.unit.size, 'f', -1, 32)+a.unit.suffix)
	}
	return append(labels, "0")
}

// A timeTick is a round time in UTC. markup.js moves it to a round time in the user's time zone.
type timeTick struct {
	X, Label string
	Beyond   bool // it is after the chart's end, but may be needed in another time zone
}

// A timeAxis is the horizontal axis of a chart or a timeline.
type timeAxis struct {
	start time.Time
	span  time.Duration
}

func (c chart) timeAxis() timeAxis { return timeAxis{c.Start, time.Duration(c.length()) * c.Step} }

// attributes returns what markup.js needs on the element that contains the ticks.
func (a timeAxis) attributes() templ.Attributes {
	return templ.Attributes{
		"data-start": millis(a.start), "data-span": strconv.FormatInt(a.span.Milliseconds(), 10),
		"data-tick-step": strconv.FormatInt(a.tickStep().Milliseconds(), 10),
	}
}

// tickStep returns the distance between the labels of the time axis, which must fit on a phone.
func (a timeAxis) tickStep() time.Duration {
	seconds := roundSeconds(a.span.Seconds() / 5)
	if seconds < 60 { // labels with seconds are wider
		seconds = max(roundSeconds(a.span.Seconds()/4), 1)
	}
	return time.Duration(seconds) * time.Second
}

func (a timeAxis) ticks() (ticks []timeTick) {
	step := a.tickStep()
	at := a.start.UTC().Add(step - 1).Truncate(step)
	for range a.span/step + 1 {
		layout, offset := "15:04", at.Sub(a.start)
		if step < time.Minute {
			layout = time.TimeOnly
		} else if at.Unix()%secondsPerDay == 0 {
			layout = "2 Jan"
		}
		ticks = append(ticks, timeTick{plotPosition(offset, a.span), at.Format(layout), offset > a.span})
		at = at.Add(step)
	}
	return ticks
}

// plotPosition returns an SVG coordinate relative to the size of the plot.
func plotPosition[T int | time.Duration](part, whole T) string {
	return decimal(100*float64(part)/float64(whole)) + "%"
}
