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

// limitText describes a limiter's configured limit.
func (v objectView) limitText() string {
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

// level returns a limiter's available tokens as a percentage of its limit.
func (v objectView) level() meter {
	s := v.limiter
	if !s.Set {
		return meter{}
	}
	full := 100 * float64(s.Level) / float64(max(s.Config.Limit(), 1))
	return meter{Value: int(min(max(full, 0), 100)), Total: 100}
}

// A trafficBar is a bar of a limiter's traffic chart, in the units of its view box.
type trafficBar struct {
	X, Y, Height string
	Class        string
	Title        string
}

const trafficHeight = 64

// trafficBars returns the chart's bars. For each second, the denied tokens are stacked on the admitted tokens.
func (m detailModel) trafficBars() []trafficBar {
	admitted, denied := m.Traffic.PerSecond(m.now)
	peak := m.trafficMax()
	var bars []trafficBar
	for i := range admitted {
		title := fmt.Sprintf("%s ago: %s admitted, %s rejected", time.Duration(live.TrafficSeconds-i)*time.Second, human.Number(admitted[i]), human.Number(denied[i]))
		low := trafficHeight * admitted[i] / peak
		high := trafficHeight * denied[i] / peak
		for _, bar := range []struct {
			class      string
			at, height float64
		}{{"admitted", trafficHeight - low, low}, {"denied", trafficHeight - low - high, high}} {
			if bar.height > 0 {
				bars = append(bars, trafficBar{strconv.Itoa(5 * i), decimal(bar.at), decimal(max(bar.height, 0.5)), bar.class, title})
			}
		}
	}
	return bars
}

// trafficMax returns the top of the chart's scale: the traffic in the busiest second, or the rate if that is higher.
func (m detailModel) trafficMax() float64 {
	admitted, denied := m.Traffic.PerSecond(m.now)
	peak := 1.0
	if s := m.limiter; s.Set {
		peak = max(peak, float64(s.Config.Rate.Tokens)/s.Config.Rate.Per.Seconds())
	}
	for i := range admitted {
		peak = max(peak, admitted[i]+denied[i])
	}
	return peak
}

// rateLineY returns the y coordinate of the line that marks the configured rate, or "" if there is none.
func (m detailModel) rateLineY() string {
	s := m.limiter
	if !s.Set {
		return ""
	}
	return decimal(trafficHeight - trafficHeight*float64(s.Config.Rate.Tokens)/s.Config.Rate.Per.Seconds()/m.trafficMax())
}

func (m detailModel) trafficViewBox() string {
	return fmt.Sprintf("0 0 %d %d", 5*live.TrafficSeconds, trafficHeight)
}

// recentRates returns the tokens that were admitted and denied per second, averaged over the last five full seconds.
func (m detailModel) recentRates() (admitted, denied string) {
	a, d := m.Traffic.PerSecond(m.now)
	var sums [2]float64
	const seconds = 5
	for i := live.TrafficSeconds - 1 - seconds; i < live.TrafficSeconds-1; i++ {
		sums[0] += a[i] / seconds
		sums[1] += d[i] / seconds
	}
	return human.Number(sums[0]), human.Number(sums[1])
}

func (m detailModel) admittedRate() string { a, _ := m.recentRates(); return a }
func (m detailModel) deniedRate() string   { _, d := m.recentRates(); return d }

// rejectedKeyView is a row in the table of a limiter's most rejected keys.
type rejectedKeyView struct {
	Key           safeText
	RowKey, Href  string
	Recent, Total string
}

func (m detailModel) rejectedKeys() []rejectedKeyView {
	var views []rejectedKeyView
	for _, r := range m.limiter.Refused {
		object := recipes.Object{Kind: recipes.KindLimiter, Name: ratelimit.KeyName(m.Object.Name, r.Key)}
		views = append(views, rejectedKeyView{
			Key: newText(r.Key), RowKey: "refused-" + live.EscapeKey(r.Key), Href: "?" + objectQuery(m.Backend.Name, object),
			Recent: strconv.FormatInt(r.Lately(m.now), 10), Total: strconv.FormatInt(r.Tokens, 10),
		})
	}
	return views
}

// processView is a row in the table of processes that have leased tokens.
type processView struct {
	Key, Leased, Demand string
	Owner               safeText
	Degraded            bool
}

func (m detailModel) processes() []processView {
	all := m.limiter.Processes
	var views []processView
	for _, p := range all[:min(len(all), m.limit)] {
		views = append(views, processView{
			Key: live.EscapeKey(p.ID), Owner: newText(p.Who), Leased: strconv.FormatInt(p.Out, 10),
			Demand: human.Number(float64(p.Demand)), Degraded: p.Degraded,
		})
	}
	return views
}
