package ui

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// limitText describes a limiter's configured limit.
func (v objectView) limitText() string { return operate.Allows(v.limiter.Config) }

// limiterOf returns the limiter and its settings if the view shows a key that inherits them. Otherwise it returns nil.
func (v View) limiterOf(tx live.Tx) (*live.Snapshot, ratelimit.Config) {
	if v.Viewer == nil || v.Viewer.ValuesRefusal != "" { // a hidden key only appears to be absent
		return nil, ratelimit.Config{}
	}
	return tx.LimiterOf(v.Backend, v.Object)
}

// idleKey is like limiterOf, but only for a key that has no stored state.
func (v View) idleKey(tx live.Tx) (*live.Snapshot, ratelimit.Config) {
	limiter, config := v.limiterOf(tx)
	if limiter == nil {
		return nil, ratelimit.Config{}
	}
	if s := tx.Object(v.Backend, v.Object); !s.Object.Gone() || s.Stale {
		return nil, ratelimit.Config{}
	}
	return limiter, config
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

// rejectedRecently reports whether the limiter's list of rejected keys has recent entries. Unlike its counters, the list
// includes the rejections by ratelimit.Take.
func (v objectView) rejectedRecently(now time.Time) bool {
	return slices.ContainsFunc(v.limiter.Refused, func(r ratelimit.Refused) bool { return !r.Shadow && r.Lately(now) > 0 })
}

// keyed reports whether the limiter's trend includes the traffic of its keys, which its own counters do not.
func (m detailModel) keyed() bool { return m.Trend != nil && m.Trend.Keyed() }

// minuteChart returns the traffic of the limiter's own budget in each second of the last minute.
func (m detailModel) minuteChart() chart {
	admitted, denied := m.Traffic.PerSecond(m.now)
	c := chart{Title: "Tokens per second, last minute", Start: m.now.Add(-live.TrafficSeconds * time.Second), Step: time.Second, Format: formatRate}
	if m.keyed() {
		c.Title = "Tokens per second without a key, last minute"
	}
	rate := m.limiter.Config.Rate
	limit := slices.Repeat([]float64{float64(rate.Tokens) / rate.Per.Seconds()}, live.TrafficSeconds)
	for i := range admitted {
		if since, end := m.Traffic.Since(), c.at(i+1); since.IsZero() || !end.After(since) || m.Stale && end.After(m.Backend.Since) {
			admitted[i], denied[i], limit[i] = math.NaN(), math.NaN(), math.NaN()
		}
	}
	c.Series = []series{
		{Name: "Admitted", Tone: toneAccent, Values: admitted[:]},
		{Name: "Rejected", Tone: toneWarn, Values: denied[:]},
		{Name: "Limit", Tone: toneMuted, Dashed: true, Values: limit},
	}
	return c
}

// trafficCharts returns the charts that are always visible on a limiter's page.
func (m detailModel) trafficCharts() (all []chart) {
	if !m.keyed() || m.limiter.Admitted+m.limiter.Denied > 0 {
		all = append(all, m.minuteChart())
	}
	if m.Trend != nil {
		all = append(all, m.recentPeriod().tokenChart())
	}
	return all
}

// recentRates returns the tokens that were admitted and denied per second, averaged over the last five full seconds, or
// over the last minute if they include the limiter's keys.
func (m detailModel) recentRates() (admitted, denied string) {
	const seconds = 5
	if m.keyed() {
		recent := m.Trend.Recent(m.now)
		observed := max(recent.Observed.Seconds(), seconds)
		return formatRate(float64(recent.Succeeded) / observed), formatRate(float64(recent.Failed) / observed)
	}
	a, d := m.Traffic.PerSecond(m.now)
	var sums [2]float64
	for i := live.TrafficSeconds - 1 - seconds; i < live.TrafficSeconds-1; i++ {
		sums[0] += a[i] / seconds
		sums[1] += d[i] / seconds
	}
	return formatRate(sums[0]), formatRate(sums[1])
}

// rejectedKeyView is a row in the table of a limiter's most rejected keys.
type rejectedKeyView struct {
	Key           safeText
	RowKey, Href  string
	Recent, Total string
}

func (m detailModel) rejectedKeys(shadow bool) []rejectedKeyView {
	var views []rejectedKeyView
	for _, r := range m.limiter.Refused {
		if r.Shadow != shadow {
			continue
		}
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
