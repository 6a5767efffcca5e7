package ui

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// MaxContendedLocks is the number of locks that the contention page lists.
const MaxContendedLocks = 25

// minWait is record.MinWait for sentences.
var minWait = fmt.Sprint(record.MinWait.Milliseconds(), " ms")

// A ContentionFilter holds the parameters of the contention page.
type ContentionFilter struct {
	Period                ContentionPeriod
	Backend, Name, Prefix string // "" for all
}

// selection returns the parameters other than the period.
func (f ContentionFilter) selection() url.Values {
	return url.Values{"backend": {f.Backend}, "name": {f.Name}, "prefix": {f.Prefix}}
}

func (f ContentionFilter) parameters() url.Values {
	parameters := f.selection()
	maps.Copy(parameters, f.Period.parameters("period"))
	return parameters
}

func (f ContentionFilter) withPeriod(p ContentionPeriod) ContentionFilter {
	f.Period = p
	return f
}

func (f ContentionFilter) withAllLocks() ContentionFilter {
	f.Name, f.Prefix = "", ""
	return f
}

func (s Site) contention(f ContentionFilter) templ.SafeURL {
	return templ.SafeURL(s.page(string(SectionContention), f.parameters()))
}

// A ContentionReport is the contention of the locks that a user may see. It calls backends by their names in the console.
type ContentionReport struct {
	record.Contention
	Filter      ContentionFilter
	Since       time.Time // the start of the period
	Trend       Trend     // covers less than the period if the history starts later
	Unavailable string    // why there are no figures, or ""

	LeaseStores  []string // the selected backends that have no wait queue
	NotRecording []string // the selected backends that this console is not recording now
	// Backends holds, for each selected backend, when it was recorded. Until is the time of the query.
	Backends []BackendPast
	Until    time.Time
}

// Contention returns the contention page.
func (r Renderer) Contention(report ContentionReport) templ.Component {
	return contentionPage(contentionModel{r.sectionPage(SectionContention, report.Filter.Backend, report.Filter.parameters()), report})
}

// Trends returns the part of the overview that shows a report as small charts.
func (r Renderer) Trends(report ContentionReport) templ.Component { return trends(r.Site, report) }

type contentionModel struct {
	pageModel
	ContentionReport
}

func (m contentionModel) picker() periodPicker {
	return periodPicker{Site: m.Site, Path: string(SectionContention), Keep: m.Filter.selection(), Shown: m.Filter.Period.Range(m.Now)}
}

// timelineURL returns the URL of the timeline for the same locks and period.
func (m contentionModel) timelineURL() templ.SafeURL {
	f := m.Filter
	return m.Site.timeline(TimelineFilter{Period: f.Period.custom, Span: f.Period.value, Backend: f.Backend, Prefix: f.Name + f.Prefix})
}

// trendTitle names the period of the charts on the overview.
func (r ContentionReport) trendTitle() sentence {
	if r.Trend.Start.After(r.Since) {
		return sentence{}.text("Locks since ").moment(r.Trend.Start)
	}
	return sentence{}.text("Locks in %s", r.Filter.Period.phrase())
}

func isIdle(a record.Activity) bool { return a == record.Activity{} }

// isComparable reports whether the previous period was recorded. Its first step may be missing, because a retention limit
// of twice the period is always deleting it.
func (r ContentionReport) isComparable() bool {
	p := r.Filter.Period
	return !isIdle(r.Previous) && !r.Recorded.IsZero() && !r.Recorded.After(r.Since.Add(p.Step-p.Length())) && !r.eitherIsInterrupted()
}

func (r ContentionReport) period() history.Period { return r.Filter.Period.Range(r.Until) }

// isInterrupted reports whether so much of a period was not recorded that the gap alone could look like a trend.
func (r ContentionReport) isInterrupted(p history.Period) bool {
	return slices.ContainsFunc(r.Backends, func(b BackendPast) bool { return b.Coverage.Interrupted(p.UpTo(r.Until)) > p.Length()/10 })
}

func (r ContentionReport) eitherIsInterrupted() bool {
	return r.isInterrupted(r.period()) || r.isInterrupted(r.period().Shift(-1))
}

// A direction is how a total wait has changed. Its value is a CSS class.
type direction string

const (
	directionUp     direction = "worse"
	directionDown   direction = "better"
	directionSteady direction = "steady"
)

// directionOf ignores changes of less than a tenth or less than a second.
func directionOf(now, before time.Duration) direction {
	switch {
	case (now - before).Abs() < max(before/10, time.Second):
		return directionSteady
	case now > before:
		return directionUp
	}
	return directionDown
}

// formatChange returns the relative change of a total wait, such as "+42%" or "×12".
func formatChange(now, before time.Duration) string {
	switch ratio := float64(now) / float64(before); {
	case before == 0:
		return "new"
	case ratio >= 10:
		return "×" + human.Number(ratio)
	case ratio >= 1:
		return fmt.Sprintf("+%.0f%%", 100*(ratio-1))
	default:
		return fmt.Sprintf("−%.0f%%", 100*(1-ratio))
	}
}

func formatWait(d time.Duration) string {
	if d == 0 {
		return "0 s"
	}
	return human.Duration(d)
}

// formatWhole is like human.Number, but shows a small count without a decimal.
func formatWhole(n float64) string {
	if n < 10 {
		return strconv.FormatFloat(n, 'f', 0, 64)
	}
	return human.Number(n)
}

// formatOutcomes formats a count of outcomes, which is a lower bound if others are unknown.
func formatOutcomes(n, unknown int64) string {
	switch {
	case unknown == 0:
		return formatWhole(float64(n))
	case n == 0:
		return "unknown"
	}
	return "≥ " + formatWhole(float64(n))
}

// assessment states whether contention is getting worse, and on which lock.
func (m contentionModel) assessment() (s sentence) {
	period, now, before := m.Filter.Period.name, m.Total.Waited, m.Previous.Waited
	waited := "clients waited " + formatWait(now) + " in total in " + m.Filter.Period.phrase()
	if now == 0 {
		waited = "no waits were recorded in " + m.Filter.Period.phrase()
	}
	switch trend := directionOf(now, before); {
	case !m.isComparable() || now+before == 0:
		s = s.text("%s.", human.Capitalize(waited))
	case trend == directionSteady:
		s = s.text("Contention is steady: %s, compared with %s in the previous %s.", waited, formatWait(before), period)
	case trend == directionDown:
		s = s.text("Contention is easing: %s, down from %s in the previous %s.", waited, formatWait(before), period)
	default:
		s = s.text("Contention is getting worse: %s, up from %s in the previous %s.", waited, formatWait(before), period)
	}
	if m.Filter.Name != "" || len(m.Locks) == 0 {
		return s
	}
	worst := m.Locks[0]
	for _, l := range m.Locks {
		if l.Waited-l.Previous > worst.Waited-worst.Previous {
			worst = l
		}
	}
	if m.isComparable() && directionOf(worst.Waited, worst.Previous) == directionUp {
		return append(s.text(" Of the locks below, "), m.lockPhrase(worst)).text(" has the largest increase (%s more).", formatWait(worst.Waited-worst.Previous))
	}
	return append(s.text(" The most contended lock is "), m.lockPhrase(m.Locks[0])).text(".")
}

func (m contentionModel) lockPhrase(l record.ContendedLock) phrase {
	return phrase{Quote: newText(l.Name), IsActor: true, Href: m.Site.Object(l.Backend, recipes.Object{Kind: l.Kind, Name: l.Name})}
}

// missingComparison explains why the previous period is not shown, or returns nil if it is.
func (r ContentionReport) missingComparison() (s sentence) {
	switch period := r.Filter.Period.name; {
	case r.isComparable():
		return nil
	case r.eitherIsInterrupted():
		return s.text("There is no comparison, because more than a tenth of this period or the previous one was not recorded.")
	case isIdle(r.Previous) || r.Recorded.IsZero():
		return s.text("There is no comparison, because no holds of these locks are recorded for the previous %s.", period)
	default:
		return s.text("There is no comparison, because the history of these locks starts at ").on(r.Recorded).text(" and does not cover the previous %s.", period)
	}
}

// caveats lists the reasons why the figures may be wrong.
func (r ContentionReport) caveats() (all []sentence) {
	for _, name := range r.NotRecording {
		all = append(all, sentence{}.text("This console is not recording ").quote(name).text(" at the moment. Recent holds may be missing, and waits that have ended may still count as ongoing."))
	}
	for _, b := range r.Backends {
		if missing := b.Coverage.Interrupted(r.period().UpTo(r.Until)); missing > r.period().Length()/100 {
			all = append(all, sentence{}.quote(b.Name).text(" was not recorded for %s of this period, so the totals may be too low.", human.Duration(missing)))
		}
	}
	if r.Total.Unknown > 0 && len(r.LeaseStores) == 0 {
		all = append(all, sentence{}.text("The end of %s was not observed, so the totals may be too low.",
			human.Plural(int(r.Total.Unknown), "hold or wait", "holds or waits")))
	}
	for _, name := range r.LeaseStores {
		all = append(all, sentence{}.quote(name).text(" has no wait queue. Its abandoned waits and short holds are not recorded, and its wait times are lower bounds."))
	}
	return all
}

// A contentionFact is a figure for the period and, unless Previous is "", for the previous one.
type contentionFact struct{ Title, Value, Previous string }

func (r ContentionReport) facts() (facts []contentionFact) {
	add := func(title string, format func(record.Activity) string) {
		f := contentionFact{Title: title, Value: format(r.Total)}
		if r.isComparable() {
			f.Previous = format(r.Previous)
		}
		facts = append(facts, f)
	}
	percentile := func(t record.Times, d time.Duration) string {
		if t.Count == 0 {
			return "unknown"
		}
		return formatWait(d)
	}
	outcomes := func(n, unknown int64) string {
		if r.isInterrupted(r.period()) {
			unknown++
		}
		return formatOutcomes(n, unknown)
	}
	add("Total wait", func(a record.Activity) string { return formatWait(a.Waited) })
	add("Wait time, p50", func(a record.Activity) string { return percentile(a.Waits, a.Waits.P50) })
	add("Wait time, p99", func(a record.Activity) string { return percentile(a.Waits, a.Waits.P99) })
	add("Hold time, p50", func(a record.Activity) string { return percentile(a.Held, a.Held.P50) })
	add("Hold time, p99", func(a record.Activity) string { return percentile(a.Held, a.Held.P99) })
	add("Holds", func(a record.Activity) string { return formatWhole(float64(a.Holds)) })
	add("Abandoned waits", func(a record.Activity) string { return outcomes(a.GaveUp, a.Unknown) })
	add("Lost holds", func(a record.Activity) string { return outcomes(a.Lost, a.Unknown) })
	return facts
}

// A contendedRow is a row of the table of locks.
type contendedRow struct {
	record.ContendedLock
	Label                  safeText
	Share                  string        // of the longest total wait in the table, as a percentage
	Object, History, Trend templ.SafeURL // empty if the name is too long for a URL
}

func (m contentionModel) rows() (rows []contendedRow) {
	for _, l := range m.Locks {
		o := recipes.Object{Kind: l.Kind, Name: l.Name}
		row := contendedRow{
			ContendedLock: l, Label: newText(l.Name), Object: templ.SafeURL(m.Site.Object(l.Backend, o)),
			Share: decimal(max(100*float64(l.Waited)/float64(m.Locks[0].Waited), 2)) + "%",
		}
		if row.Object != "" {
			row.History = templ.SafeURL(m.Site.history(l.Backend, o) + "&" + m.Filter.Period.parameters("span").Encode())
			row.Trend = m.Site.contention(ContentionFilter{Period: m.Filter.Period, Backend: l.Backend, Name: l.Name})
		}
		rows = append(rows, row)
	}
	return rows
}

func (m contentionModel) showsBackends() bool { return len(m.Pages.Model.BackendNames()) > 1 }
