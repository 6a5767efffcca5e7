package ui

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/format/human"
)

// plotHeight is the height of a chart's coordinate system. Its width is the number of intervals.
const plotHeight = 100

// A chart shows values for consecutive intervals of time, as lines or as stacked bars. timeChart renders it.
type chart struct {
	Title  string // must be unique within its part of the page
	Start  time.Time
	Step   time.Duration // the length of an interval
	Series []series      // all have the same number of values
	Bars   bool
	Format func(float64) string // for a value; defaults to human.Number
	Small  bool
	// Seconds is set if the values are durations in seconds. It replaces Format.
	Seconds bool
}

// A series is a named sequence of values. NaN stands for an unknown value, which is drawn as a gap.
type series struct {
	Name   string
	Tone   tone
	Dashed bool // distinguishes a line without relying on color
	Values []float64
}

func (s series) known(i int) bool { return i >= 0 && i < len(s.Values) && !math.IsNaN(s.Values[i]) }

// A tone is the color of a series, as a CSS class.
type tone string

const (
	toneAccent tone = "tone-accent"
	toneOK     tone = "tone-ok"
	toneWarn   tone = "tone-warn"
	toneBad    tone = "tone-bad"
	toneMuted  tone = "tone-muted"
)

func formatSeconds(seconds float64) string {
	if seconds == 0 {
		return "0"
	}
	return human.Duration(time.Duration(seconds * float64(time.Second)))
}

func (c chart) length() int {
	if len(c.Series) == 0 {
		return 0
	}
	return len(c.Series[0].Values)
}

func (c chart) at(i int) time.Time { return c.Start.Add(time.Duration(i) * c.Step) }

func (c chart) format(value float64) string {
	switch {
	case math.IsNaN(value):
		return "–"
	case c.Seconds:
		return formatSeconds(value)
	case c.Format == nil:
		return human.Number(value)
	}
	return c.Format(value)
}

// known reports whether any series has a value for an interval.
func (c chart) known(i int) bool {
	return slices.ContainsFunc(c.Series, func(s series) bool { return s.known(i) })
}

// peak returns the largest value, or the tallest stack of bars. It is NaN if no value is known.
func (c chart) peak() float64 {
	peak := math.NaN()
	for i := range c.length() {
		height := 0.0
		for _, s := range c.Series {
			if v := s.Values[i]; v > 0 && c.Bars {
				height += v
			} else if v > height {
				height = v
			}
		}
		if c.known(i) && !(height <= peak) {
			peak = height
		}
	}
	return peak
}

func (c chart) viewBox() string { return fmt.Sprintf("0 0 %d %d", max(c.length(), 1), plotHeight) }

// paths returns the SVG path of each series.
func (c chart) paths() []string {
	scale, base := plotHeight/c.valueAxis().top(), make([]float64, c.length())
	paths := make([]string, len(c.Series))
	for n, s := range c.Series {
		var d strings.Builder
		for i, v := range s.Values {
			switch height := v * scale; {
			case math.IsNaN(v), c.Bars && v <= 0:
			case c.Bars:
				height = max(height, 1) // a small value must not look like zero
				base[i] += height
				fmt.Fprintf(&d, "M%d.1 %sh.8v%sh-.8z", i, decimal(plotHeight-base[i]), decimal(height))
			case !s.known(i-1) && !s.known(i+1): // an isolated value spans its interval, because a dot is easy to miss
				fmt.Fprintf(&d, "M%d %sh1", i, decimal(plotHeight-height))
			case !s.known(i - 1):
				fmt.Fprintf(&d, "M%d.5 %s", i, decimal(plotHeight-height))
			default:
				fmt.Fprintf(&d, "L%d.5 %s", i, decimal(plotHeight-height))
			}
		}
		paths[n] = d.String()
	}
	return paths
}

// summary is the chart's text alternative. The table has the details.
func (c chart) summary() string {
	if peak := c.peak(); !math.IsNaN(peak) {
		return c.Title + ": the peak is " + c.format(peak)
	}
	return c.Title + ": no data"
}
