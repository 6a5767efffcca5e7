package ui

import (
	"fmt"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// allows is what a limiter allows, for people.
func (v objectView) allows() string {
	c := v.limiter.Config
	text := c.Rate.String()
	if c.Policy == ratelimit.Window {
		return text + ", sliding window"
	}
	text += ", burst " + strconv.FormatInt(c.Burst, 10)
	if c.Slack > 0 {
		text += ", slack " + strconv.FormatInt(c.Slack, 10)
	}
	return text
}

// level is how full a limiter is, in hundredths.
func (v objectView) level() meter {
	s := v.limiter
	if !s.Set {
		return meter{}
	}
	full := 100 * float64(s.Level) / float64(max(s.Config.Limit(), 1))
	return meter{Full: int(min(max(full, 0), 100)), Whole: 100}
}

// A bar of a limiter's chart, in the units of its view box.
type trafficBar struct {
	X, Y, Height string
	Class        string
	Title        string
}

const flowHeight = 64

// flowBars are the bars of the chart: what was admitted, and above it what was denied.
func (m detailModel) flowBars() []trafficBar {
	admitted, denied := m.Traffic.PerSecond(m.now)
	most := m.flowMost()
	var bars []trafficBar
	for i := range admitted {
		title := fmt.Sprintf("%s ago: %s admitted, %s rejected", time.Duration(live.TrafficSeconds-i)*time.Second, human.Number(admitted[i]), human.Number(denied[i]))
		low := flowHeight * admitted[i] / most
		high := flowHeight * denied[i] / most
		for _, bar := range []struct {
			class      string
			at, height float64
		}{{"admitted", flowHeight - low, low}, {"denied", flowHeight - low - high, high}} {
			if bar.height > 0 {
				bars = append(bars, trafficBar{strconv.Itoa(5 * i), decimal(bar.at), decimal(max(bar.height, 0.5)), bar.class, title})
			}
		}
	}
	return bars
}

// flowMost is what the chart's height stands for: the busiest second, or the rate if that
// is more.
func (m detailModel) flowMost() float64 {
	admitted, denied := m.Traffic.PerSecond(m.now)
	most := 1.0
	if s := m.limiter; s.Set {
		most = max(most, float64(s.Config.Rate.Tokens)/s.Config.Rate.Per.Seconds())
	}
	for i := range admitted {
		most = max(most, admitted[i]+denied[i])
	}
	return most
}

// flowRate is where the chart's line of the rate is, "" if there is none.
func (m detailModel) flowRate() string {
	s := m.limiter
	if !s.Set {
		return ""
	}
	return decimal(flowHeight - flowHeight*float64(s.Config.Rate.Tokens)/s.Config.Rate.Per.Seconds()/m.flowMost())
}

func (m detailModel) flowBox() string {
	return fmt.Sprintf("0 0 %d %d", 5*live.TrafficSeconds, flowHeight)
}

// lately is what was admitted and denied a second, in the last five that are whole.
func (m detailModel) lately() (admitted, denied string) {
	a, d := m.Traffic.PerSecond(m.now)
	var sums [2]float64
	const over = 5
	for i := live.TrafficSeconds - 1 - over; i < live.TrafficSeconds-1; i++ {
		sums[0] += a[i] / over
		sums[1] += d[i] / over
	}
	return human.Number(sums[0]), human.Number(sums[1])
}

func (m detailModel) admittedLately() string { a, _ := m.lately(); return a }
func (m detailModel) deniedLately() string   { _, d := m.lately(); return d }

// refusedView is a key that a limiter has refused.
type refusedView struct {
	Key            safeText
	Row, Href      string
	Lately, Tokens string
}

func (m detailModel) refused() []refusedView {
	var views []refusedView
	for _, r := range m.limiter.Refused {
		of := recipes.Object{Kind: recipes.KindLimiter, Name: ratelimit.KeyName(m.Object.Name, r.Key)}
		views = append(views, refusedView{
			Key: newText(r.Key), Row: "refused-" + live.EscapeKey(r.Key), Href: "?" + objectQuery(m.Backend.Name, of),
			Lately: strconv.FormatInt(r.Lately(m.now), 10), Tokens: strconv.FormatInt(r.Tokens, 10),
		})
	}
	return views
}

// processView is a process that has tokens.
type processView struct {
	Key, Out, Demand string
	Who              safeText
	Degraded         bool
}

func (m detailModel) processes() []processView {
	all := m.limiter.Processes
	var views []processView
	for _, p := range all[:min(len(all), m.limit)] {
		views = append(views, processView{
			Key: live.EscapeKey(p.ID), Who: newText(p.Who), Out: strconv.FormatInt(p.Out, 10),
			Demand: human.Number(float64(p.Demand)), Degraded: p.Degraded,
		})
	}
	return views
}
