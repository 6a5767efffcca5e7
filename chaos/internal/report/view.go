//go:build linux

package report

import (
	"fmt"
	"html"
	"html/template"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// Chart dimensions, in pixels.
const (
	width      = 1000
	labelWidth = 150
	plotWidth  = width - labelWidth - 10
	rowHeight  = 16
	axisHeight = 22
	waitHeight = 240
	columns    = plotWidth / 2 // the number of time buckets
)

// An opKey identifies one operation of a process.
type opKey struct {
	proc string
	op   int64
}

// A view draws a history along a time axis.
type view struct {
	events      []history.Event
	from, until time.Duration
	marks       []time.Duration // the times of violations
}

func newView(events []history.Event) *view {
	v := &view{events: events}
	if len(events) > 0 {
		v.from, v.until = events[0].T, events[len(events)-1].T
	}
	return v
}

func (v *view) x(t time.Duration) float64 {
	return labelWidth + plotWidth*float64(t-v.from)/float64(max(1, v.until-v.from))
}

func (v *view) column(t time.Duration) int {
	return min(columns-1, int(columns*float64(t-v.from)/float64(max(1, v.until-v.from))))
}

// svg wraps body in an SVG element with a time axis and a mark for each violation.
func (v *view) svg(title string, height int, body string) template.HTML {
	var b strings.Builder
	fmt.Fprintf(&b, `<svg viewBox="0 0 %d %d" role="img" aria-label="%s">%s`, width, height+axisHeight, html.EscapeString(title), body)
	step := niceStep(v.until - v.from)
	for t := time.Duration(0); t <= v.until-v.from; t += step {
		x := v.x(v.from + t)
		fmt.Fprintf(&b, `<path class="grid" d="M%.1f 0V%d"/><text x="%.1f" y="%d" text-anchor="middle">%v</text>`, x, height, x, height+15, t)
	}
	for _, at := range v.marks {
		fmt.Fprintf(&b, `<path class="found" d="M%.1f 0V%d"/>`, v.x(at), height)
	}
	b.WriteString(`</svg>`)
	return template.HTML(b.String()) // contains only numbers and escaped text
}

func niceStep(d time.Duration) time.Duration {
	for _, step := range []time.Duration{
		time.Second, 2 * time.Second, 5 * time.Second, 10 * time.Second, 20 * time.Second, 30 * time.Second,
		time.Minute, 2 * time.Minute, 5 * time.Minute, 10 * time.Minute,
	} {
		if d/step <= 12 {
			return step
		}
	}
	return time.Hour
}

func label(b *strings.Builder, row int, text string) {
	fmt.Fprintf(b, `<text x="%d" y="%d" text-anchor="end">%s</text>`, labelWidth-8, row*rowHeight+12, html.EscapeString(text))
}

// faults draws a row for each kind of fault, with a bar for each injection.
func (v *view) faults() template.HTML {
	type bar struct {
		from, to time.Duration
		detail   string
	}
	bars := map[string][]bar{}
	for _, e := range v.events {
		switch all := bars[e.Name]; e.Type {
		case history.FaultBegin:
			bars[e.Name] = append(all, bar{e.T, v.until, e.ID})
		case history.FaultEnd:
			if len(all) > 0 {
				all[len(all)-1].to = e.T
			}
		}
	}
	var b strings.Builder
	names := slices.Sorted(maps.Keys(bars))
	for row, name := range names {
		label(&b, row, name)
		for _, x := range bars[name] {
			fmt.Fprintf(&b, `<rect class="fault" x="%.1f" y="%d" width="%.1f" height="%d"><title>%s: %s (started at %v, lasted %v)</title></rect>`,
				v.x(x.from), row*rowHeight+2, max(1.5, v.x(x.to)-v.x(x.from)), rowHeight-4, html.EscapeString(name), html.EscapeString(x.detail),
				(x.from - v.from).Round(time.Millisecond), (x.to - x.from).Round(time.Millisecond))
		}
	}
	return v.svg("faults over time", len(names)*rowHeight, b.String())
}

// sharedKinds can have several holders at once, so the holders chart omits them.
var sharedKinds = []string{history.Reader, history.Semaphore, history.Queue, history.Group, history.Round}

// holders draws a row for each lock and worker, shaded by the fraction of time that the worker held the lock. Further
// rows show when the workers were not running.
func (v *view) holders() template.HTML {
	type row struct{ lock, worker string }
	shares := map[row][]time.Duration{}
	down := map[string][]history.Event{}
	open := map[opKey]history.Event{}
	for _, e := range v.events {
		worker, _, _ := strings.Cut(e.Proc, ".")
		k := opKey{e.Proc, e.Op}
		switch e.Type {
		case history.Granted:
			open[k] = e
		case history.Release, history.Lost:
			g, ok := open[k]
			if !ok || slices.Contains(sharedKinds, g.Kind) {
				continue
			}
			delete(open, k)
			name := g.Name
			if g.Kind == history.Shard { // combine a partition's shards in one row
				name, _, _ = strings.Cut(name, "/")
			}
			r := row{g.Kind + " " + name, worker}
			if shares[r] == nil {
				shares[r] = make([]time.Duration, columns)
			}
			v.addToColumns(shares[r], g.T, e.T)
		case history.Paused, history.Stalled:
			down[worker] = append(down[worker], e)
		}
	}
	rows := slices.SortedFunc(maps.Keys(shares), func(a, b row) int { return strings.Compare(a.lock+a.worker, b.lock+b.worker) })
	var b strings.Builder
	perColumn := float64(v.until-v.from) / columns
	for n, r := range rows {
		label(&b, n, r.lock+" "+r.worker)
		for c, held := range shares[r] {
			if held > 0 {
				fmt.Fprintf(&b, `<rect class="held" x="%.1f" y="%d" width="2.2" height="%d" fill-opacity="%.2f"/>`,
					labelWidth+float64(c)*plotWidth/columns, n*rowHeight+2, rowHeight-4, min(1, 0.15+float64(held)/perColumn))
			}
		}
	}
	workers := slices.Sorted(maps.Keys(down))
	for n, worker := range workers {
		label(&b, len(rows)+n, worker+" not running")
		for _, e := range down[worker] {
			fmt.Fprintf(&b, `<rect class="down" x="%.1f" y="%d" width="%.1f" height="%d"/>`,
				v.x(e.Since), (len(rows)+n)*rowHeight+2, max(1, v.x(e.T)-v.x(e.Since)), rowHeight-4)
		}
	}
	return v.svg("holders over time", (len(rows)+len(workers))*rowHeight, b.String())
}

// addToColumns distributes the period between from and to over the columns that it covers.
func (v *view) addToColumns(shares []time.Duration, from, to time.Duration) {
	perColumn := (v.until - v.from) / columns
	for c := v.column(from); c <= v.column(to); c++ {
		begin := v.from + time.Duration(c)*perColumn
		shares[c] += max(0, min(to, begin+perColumn)-max(from, begin))
	}
}

// queuedKinds are the kinds that have a wait queue.
var queuedKinds = []string{history.Mutex, history.Lease, history.Writer, history.Reader, history.Semaphore, history.Election, history.Seized}

// endsWait reports whether a grant ends a wait that the statistics include. Waits for steady locks are long by design.
func endsWait(grant history.Event) bool {
	return slices.Contains(queuedKinds, grant.Kind) && !strings.HasPrefix(grant.Name, history.SteadyPrefix)
}

// waits draws the median and maximum time from request to grant in each column, on a logarithmic scale.
func (v *view) waits() template.HTML {
	called := map[opKey]time.Duration{}
	waits := make([][]time.Duration, columns)
	for _, e := range v.events {
		switch k := (opKey{e.Proc, e.Op}); e.Type {
		case history.Called:
			called[k] = e.T
		case history.Granted:
			if endsWait(e) {
				c := v.column(e.T)
				waits[c] = append(waits[c], e.T-called[k])
			}
		}
	}
	var b strings.Builder
	y := func(d time.Duration) float64 { // from 0.1 ms to 100 s
		return waitHeight - waitHeight*logScale(d)/6
	}
	for d := 100 * time.Microsecond; d <= 100*time.Second; d *= 10 {
		fmt.Fprintf(&b, `<path class="grid" d="M%d %.1fH%d"/><text x="%d" y="%.1f" text-anchor="end">%v</text>`,
			labelWidth, y(d), width-10, labelWidth-8, max(10, y(d)+4), d)
	}
	for c, all := range waits {
		if len(all) == 0 {
			continue
		}
		slices.Sort(all)
		x := labelWidth + (float64(c)+0.5)*plotWidth/columns
		longest, median := all[len(all)-1], all[len(all)/2]
		fmt.Fprintf(&b, `<path class="range" d="M%.1f %.1fV%.1f"/><circle class="median" cx="%.1f" cy="%.1f" r="1.6"/>`,
			x, y(longest), y(median), x, y(median))
	}
	return v.svg("time from request to grant", waitHeight, b.String())
}

// logScale returns the number of powers of ten by which d exceeds 0.1 ms, clamped to between 0 and 6.
func logScale(d time.Duration) float64 {
	return min(6, max(0, math.Log10(float64(d)/float64(100*time.Microsecond))))
}

// notes returns the history's Note events.
func (v *view) notes() []Fact {
	var facts []Fact
	for _, e := range v.events {
		if e.Type == history.Note {
			facts = append(facts, Fact{(e.T - v.from).Round(time.Millisecond).String(), e.Name})
		}
	}
	return facts
}
