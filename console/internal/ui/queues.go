package ui

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// queuesModel is the data of the section that lists queues and limiters.
type queuesModel struct {
	*fleet
	Queues                   []queueRow
	Limiters                 []limiterRow
	MoreQueues, MoreLimiters int       // beyond the limit
	OrphanKeys               int       // keys whose limiter is not listed
	Since                    time.Time // the start of the oldest trend; zero if there is none
}

// A flowRow holds what the rows of queues and limiters have in common.
type flowRow struct {
	*live.Snapshot
	view    objectView
	Name    safeText
	Href    string
	Flags   []flag // why the object needs attention
	urgency urgency

	// The outcomes of the last minute, per second.
	succeeded, failed float64
	measured          bool
}

// An urgency orders rows. The most urgent come first.
type urgency int

const (
	urgencyNone urgency = iota
	urgencyFlagged
	urgencyProblem
	urgencyCritical
)

// A flag is a short reason why an object needs attention.
type flag struct{ Text, Class string }

type queueRow struct {
	flowRow
	OldestReady time.Time // when the longest-waiting ready item became due; zero if no item is ready
}

type limiterRow struct {
	flowRow
	Keys int // the keys that the user may see
}

func queuesPanel(f *fleet) templ.Component {
	m, open, keys := queuesModel{fleet: f}, f.openProblems(), map[limiterName]int{}
	for _, s := range f.state.objects { // fleet.Objects would sort the keys of all limiters
		switch o := s.Object; {
		case o.Kind != recipes.KindQueue && o.Kind != recipes.KindLimiter, !f.includes(s.Backend.Name):
		case o.Kind == recipes.KindQueue && (!o.Gone() || wasRecentlyUsed(s, f.Now)):
			m.Queues = append(m.Queues, newQueueRow(m.newFlowRow(s), open[s.Key]))
		case o.Gone():
		case s.Activity.Traffic.Limiter() != "":
			keys[limiterName{s.Backend.Name, s.Activity.Traffic.Limiter()}]++
			m.OrphanKeys++
		default:
			m.Limiters = append(m.Limiters, newLimiterRow(m.newFlowRow(s)))
		}
	}
	for i, l := range m.Limiters {
		m.Limiters[i].Keys = keys[limiterName{l.Backend.Name, l.Object.Name}]
		m.OrphanKeys -= m.Limiters[i].Keys
	}
	m.Queues, m.MoreQueues = selectRows(m.Queues)
	m.Limiters, m.MoreLimiters = selectRows(m.Limiters)
	return queuesAndLimiters(m)
}

func (r flowRow) flow() flowRow { return r }

// selectRows returns the rows to show in their order, and the number of the others. If there are too many, it keeps
// those with problems, and then the busiest and the fullest.
func selectRows[R interface{ flow() flowRow }](rows []R) (shown []R, more int) {
	if more = max(0, len(rows)-maxTableRows); more > 0 {
		slices.SortFunc(rows, func(x, y R) int {
			a, b := x.flow(), y.flow()
			return cmp.Or(cmp.Compare(max(b.urgency, urgencyFlagged), max(a.urgency, urgencyFlagged)),
				cmp.Compare(b.succeeded+b.failed, a.succeeded+a.failed), b.view.backlog().Total()-a.view.backlog().Total(), a.compare(b))
		})
	}
	shown = rows[:len(rows)-more]
	slices.SortFunc(shown, func(a, b R) int { return a.flow().compare(b.flow()) })
	return shown, more
}

type limiterName struct{ backend, name string }

// wasRecentlyUsed reports whether a queue changed in the last hour. A queue without items and workers does not exist in
// the store, but its row should not vanish each time that it is drained.
func wasRecentlyUsed(s *live.Snapshot, now time.Time) bool {
	return s.Activity.Trend != nil && now.Sub(s.Activity.Trend.Changed()) < live.Hour.Period()
}

// openProblems returns the unacknowledged problems, by the key of their object.
func (f *fleet) openProblems() map[string][]problems.Problem {
	all := map[string][]problems.Problem{}
	for _, g := range f.state.problems {
		if !g.Acknowledged() {
			all[g.Key] = append(all[g.Key], g.Problems...)
		}
	}
	return all
}

func (m *queuesModel) newFlowRow(s *live.Snapshot) flowRow {
	r := flowRow{Snapshot: s, view: newObjectView(s.Object, m.Now), Name: newText(s.Object.Name), Href: m.Site.Object(s.Backend.Name, s.Object)}
	if t := s.Activity.Trend; t != nil {
		r.succeeded, r.failed, r.measured = t.Recent(m.Now).Rates()
		r.measured = r.measured && slices.ContainsFunc(m.Backends, func(b live.Backend) bool { return b.Name == s.Backend.Name && b.State == live.StateLive })
		if m.Since.IsZero() || t.Since().Before(m.Since) {
			m.Since = t.Since()
		}
	}
	r.flagIf(s.Stale, urgencyNone, "stale", "tag-stale")
	return r
}

func (r *flowRow) flagIf(condition bool, u urgency, text, class string) {
	if condition {
		r.Flags, r.urgency = append(r.Flags, flag{text, class}), max(r.urgency, u)
	}
}

// compare puts urgent rows first. It ignores figures, so that rows do not move with every update.
func (r flowRow) compare(o flowRow) int {
	return cmp.Or(cmp.Compare(o.urgency, r.urgency), cmp.Compare(r.Object.Name, o.Object.Name), cmp.Compare(r.Key, o.Key))
}

func newQueueRow(row flowRow, open []problems.Problem) queueRow {
	r, now := queueRow{flowRow: row}, row.view.now
	for _, item := range r.view.items() {
		since := item.At
		if item.Due.After(since) {
			since = item.Due
		}
		if item.State(now) == recipes.ItemReady && (r.OldestReady.IsZero() || since.Before(r.OldestReady)) {
			r.OldestReady = since
		}
	}
	for _, p := range open {
		r.flagIf(p.Severity == problems.Critical, urgencyCritical, newText(p.Rule).Shown+" (critical)", "tag-dead")
		r.flagIf(p.Severity != problems.Critical, urgencyProblem, newText(p.Rule).Shown, "tag-dead")
	}
	r.flagIf(r.view.pause() != nil, urgencyFlagged, "paused", "tag-paused")
	r.flagIf(r.count(recipes.ItemReady) > 0 && len(r.Object.Entries) == 0, urgencyFlagged, "no workers", "tag-paused")
	if r.count(recipes.ItemDead) > 0 { // even if the problem is acknowledged, or the rule is off
		r.urgency = max(r.urgency, urgencyFlagged)
	}
	return r
}

func (r queueRow) count(state recipes.ItemState) int {
	return r.view.itemCounts[slices.Index(itemStates(), state)]
}

func (r queueRow) workers() string {
	if len(r.Object.Entries) == 0 {
		return "none"
	}
	total := strconv.Itoa(len(r.Object.Entries))
	if len(r.Object.Entries) > r.Object.Holding && sharesIdleEntries(r.Backend.Engine) {
		total += "+"
	}
	return strconv.Itoa(r.Object.Holding) + " of " + total + " busy"
}

// sharesIdleEntries reports whether one entry may stand for several idle workers of a process, as on SQL databases and Redis.
func sharesIdleEntries(engine string) bool {
	return !slices.Contains([]string{"etcd", "zookeeper", "memory"}, engine)
}

func newLimiterRow(row flowRow) limiterRow {
	r := limiterRow{flowRow: row}
	r.measured = r.measured && r.view.limiter.Set
	r.flagIf(!r.view.limiter.Set, urgencyProblem, "malformed", "tag-dead")
	r.flagIf(r.view.limiter.Degraded(), urgencyProblem, "degraded", "tag-dead")
	r.flagIf(r.view.limiter.Config.Shadow, urgencyFlagged, "shadow mode", "tag-paused")
	r.flagIf(r.measured && r.failed > 0, urgencyFlagged, "rejecting", "tag-paused")
	r.flagIf(r.failed == 0 && r.view.rejectedRecently(r.view.now), urgencyFlagged, "rejected recently", "tag-paused")
	return r
}

// limit describes the limiter's configuration, which applies to each of its keys separately.
func (r limiterRow) limit() string {
	switch {
	case !r.view.limiter.Set:
		return "unknown"
	case r.Keys > 0:
		return r.view.limitText() + " per key (" + human.Plural(r.Keys, "key", "keys") + ")"
	case r.Activity.Trend != nil && r.Activity.Trend.Keyed():
		return r.view.limitText() + " per key"
	}
	return r.view.limitText()
}

// resolution returns the resolution of all sparklines, so that rows are comparable.
func (m queuesModel) resolution() live.Resolution { return recentResolution(m.Since, m.Now) }

// depthSparkline returns the pending items of a queue that has a trend.
func (m queuesModel) depthSparkline(r queueRow) chart {
	c := newTrendPeriod(r.Activity.Trend, m.resolution(), m.Now).from(m.Since).depthChart()
	c.Series = c.Series[:1]
	return c
}

// emptyMessage returns the empty state of a table. It claims that there are no objects only if that is known.
func (m queuesModel) emptyMessage(objects, when string) (title, advice string) {
	switch notLive := live.NotLive(m.Backends); {
	case len(notLive) > 0:
		return "No " + objects + " to show yet.", "They may appear when the console connects to " + backendNames(notLive) + "."
	case !slices.ContainsFunc(m.Backends, func(b live.Backend) bool { return !b.Leases }):
		return "Lease stores have no " + objects + ".", "They require etcd, ZooKeeper, or a SQL database or Redis without leases=true in its URL."
	}
	return "No " + objects + ".", when
}

// listOf returns the URL of the object list for one kind.
func (m queuesModel) listOf(kind recipes.Kind) templ.SafeURL {
	return templ.SafeURL(m.Site.query(ListQuery{Kind: kind, Backend: m.Backend}))
}
