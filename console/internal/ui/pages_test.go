package ui

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/livetest"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// A fixture is a model with its pages, and an evaluator that runs only when the test calls it.
type fixture struct {
	*livetest.Fixture
	alerts *alerts.Evaluator
	pages  *Pages
}

func newFixture(t testing.TB) fixture {
	f := fixture{Fixture: livetest.New(t)}
	f.alerts = alerts.New(f.Model, alerts.Config{Rules: problems.Defaults()})
	f.pages = NewPages(f.Model, Config{Alerts: f.alerts})
	return f
}

func (f fixture) list(revision uint64) Content { return f.pages.Since(View{}, revision) }

// part returns the markup of a part of the overview.
func (f fixture) part(id string) string {
	parts := f.pages.Panel(Panel{Name: panelOverview}, true).Parts
	return string(parts[slices.IndexFunc(parts, func(p *Part) bool { return p.ID == id })].HTML())
}

// problems returns the text of the problems on the overview, without their links.
func (f fixture) problems() string {
	return regexp.MustCompile(` (Acknowledge|Change) \S+`).ReplaceAllString(textOf(f.part("needs")), "")
}

// evaluateAfter advances the clock, evaluates the rules and returns the problems.
func (f fixture) evaluateAfter(d time.Duration) string {
	f.Clock = f.Clock.Add(d)
	f.alerts.Evaluate()
	return f.problems()
}

func TestSinceReturnsOnlyChangedRows(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	for _, name := range []string{"a", "b", "c"} {
		h.Hold(name, "1")
	}
	base := h.Revision()
	require.True(t, h.list(base).Empty())

	h.Hold("a", "1", "2")
	h.Hold("c")
	h.Hold("a", "2")
	u := h.list(base)
	require.False(t, u.Full)
	require.Equal(t, []string{"a", "c"}, livetest.Names(u.Rows), "each changed lock should appear once")
	require.NotContains(t, string(h.pages.Row(u.Rows[1])), "html", "a released lock should be sent as a removed row")

	require.True(t, h.list(0).Full, "revision 0 should get the full content")
	require.True(t, h.list(u.Revision+1).Full, "a future revision should get the full content")
	require.Equal(t, []string{"b", "a"}, livetest.Names(h.list(0).Rows), "the full content should omit free locks")
}

func TestRowsAndPartsAreRenderedOnce(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.Hold("a", "1")
	first, second := h.pages.Row(h.list(0).Rows[0]), h.pages.Row(h.list(0).Rows[0])
	require.Same(t, &first[0], &second[0])
	kindsPart := func(u Content) *Part { return u.Parts[len(u.Parts)-2] }
	one, two := kindsPart(h.list(0)), kindsPart(h.list(0))
	require.Same(t, &one.JSON()[0], &two.JSON()[0])
}

func TestRowsAreStaleWhileBackendIsUnreachable(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.Hold("a", "1")
	h.Hold("b", "1")
	h.Hold("free", "1")
	h.Hold("free")
	base := h.Revision()

	h.Lost(errors.New("no\x1b[31m route"))
	u := h.list(base)
	require.ElementsMatch(t, []string{"a", "b"}, livetest.Names(u.Rows))
	require.Contains(t, string(h.pages.rowHTML(u.Rows[0])), `class="stale"`)
	require.Contains(t, string(u.Parts[0].HTML()), `no\x1b[31m route`)
	require.Equal(t, live.StateLost, h.Backends()[0].State)
	again := h.Revision()
	h.Lost(errors.New("no\x1b[31m route"))
	require.Equal(t, again, h.Revision(), "the same error should not create a revision")

	h.Hold("a", "2") // arrives while the watch catches up
	h.Synced()
	u = h.list(again)
	require.ElementsMatch(t, []string{"a", "b"}, livetest.Names(u.Rows))
	for _, c := range u.Rows {
		require.NotContains(t, string(h.pages.Row(c)), "stale")
	}
	require.Equal(t, live.StateLive, h.Backends()[0].State)
}

func TestSummaryShowsTotalsAndLongestHold(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.Hold("older", "1", "2", "3")
	h.Clock = livetest.Noon.Add(time.Minute)
	h.Hold("newer", "1", "2")
	html := h.part("summary")
	require.Contains(t, html, `<dt>Locks held</dt><dd class="num">2</dd>`)
	require.Contains(t, html, `<dt>Lock waiters</dt><dd class="num">3</dd>`)
	require.Contains(t, html, `name=older"`)
	h.Hold("older")
	html = h.part("summary")
	require.Contains(t, html, `<dt>Lock waiters</dt><dd class="num">1</dd>`)
	require.Contains(t, html, `name=newer"`)
}

func TestLongestHoldExcludesElectionsAndJobs(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	for kind, since := range map[recipes.Kind]time.Duration{recipes.KindElection: 3, recipes.KindJob: 2, recipes.KindMutex: 1} {
		at := livetest.Noon.Add(-since * time.Hour)
		h.Apply(recipes.Object{
			Kind: kind, Name: "a-" + string(kind), Holding: 1, HeldSince: at, HoldingSince: []time.Time{at},
			Entries: []recipes.Entry{{ID: "1", Kind: kind}},
		})
	}
	html := h.part("summary")
	require.Contains(t, html, `<dt>Locks held</dt><dd class="num">3</dd>`)
	require.Contains(t, html, "name=a-mutex")
}

// The chart of a busy limiter changes every second, but it appears only on the limiter's own page.
func TestChartUpdateDoesNotResendRow(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.Apply(livetest.Limiter(1, 0))
	h.Clock = h.Clock.Add(time.Second)
	h.Apply(livetest.Limiter(2, 0))
	view := View{Backend: "etcd", Object: recipes.Object{Kind: recipes.KindLimiter, Name: "api"}}
	base := h.Object(view.Backend, view.Object).RowRevision
	require.Eventually(t, func() bool { return h.Object(view.Backend, view.Object).Revision > base }, time.Minute, 10*time.Millisecond)
	require.True(t, h.list(base).Empty())
	u := h.pages.Since(view, base)
	require.Equal(t, "object", u.Parts[0].ID)
	require.Equal(t, []string{"api"}, livetest.Names(h.list(base-1).Rows), "a client that lacks the latest row should get it")
}

func TestAbsentLockIsUnknownWhileBackendIsUnreachable(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	free := View{Backend: "etcd", Object: recipes.Object{Kind: recipes.KindMutex, Name: "free"}}
	body := func(u Content) string {
		return string(u.Parts[slices.IndexFunc(u.Parts, func(p *Part) bool { return p.ID == "object" })].HTML())
	}
	require.Contains(t, body(h.pages.Since(free, 0)), "This console has not seen any mutex with this name.")
	base := h.Revision()
	h.Lost(errors.New("gone"))
	require.Contains(t, body(h.pages.Since(free, 0)), "The holder of this lock is unknown.")
	u := h.pages.Since(free, base)
	require.Contains(t, body(u), "The holder of this lock is unknown.")
}

func TestProblemsOnOverview(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	require.Equal(t, "No problems found so far, but some checks are incomplete.", h.problems(), "before the first evaluation")
	require.Equal(t, "No problems need attention.", h.evaluateAfter(0))
	for i := range enoughHolds {
		h.Hold("deploy", fmt.Sprint("x", i))
		h.Clock = h.Clock.Add(14 * time.Second)
		h.Hold("deploy")
	}
	h.Hold("deploy", "1", "2", "3")
	h.Hold("<other>", "4")
	const deploy = "warning: Long wait deploy Held for since 1 Mar 12:01:10 UTC by prog-1 on web-1 , 2 waiting, the longest for since 1 Mar 11:00:00 UTC ; a typical hold lasts 14 s"
	require.Equal(t, deploy, h.evaluateAfter(0))
	const other = "warning: Long hold &lt;other&gt; Held for since 1 Mar 12:01:10 UTC by prog-4 on web-1"
	require.Equal(t, other+" "+strings.Replace(deploy, "Long wait", "Long hold", 1), h.evaluateAfter(5*time.Hour))

	h.Hold("deploy") // the page need not wait for the evaluator
	require.Equal(t, other, h.problems())
}

// The scope's pages are created after the evaluation, and must still show its problems.
func TestProblemsAreFilteredPerScope(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.Hold("billing/a", "1")
	h.Hold("deploy", "1")
	h.evaluateAfter(5 * time.Hour)
	scoped := fixture{Fixture: livetest.New(t)}
	scoped.pages = NewPages(scoped.Model, Config{Alerts: h.alerts, MaySee: func(p problems.Problem) bool { return p.Name == "billing/a" }})
	scoped.Hold("billing/a", "1")
	require.Contains(t, scoped.problems(), "billing/a Held")
	require.NotContains(t, scoped.problems(), "deploy")
	h.Hold("billing/a")
	require.Contains(t, h.evaluateAfter(time.Second), "deploy")
	require.Equal(t, "No problems need attention.", scoped.problems())
}

func TestAcknowledgementEndsWithItsHold(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	acknowledge := func() {
		h.alerts.ApplyAuditLog("etcd", []recipes.Act{{
			Do: recipes.ActAcknowledge, Kind: recipes.KindLock, Name: "deploy", Part: "lock-held", Reason: "why", By: recipes.Owner{Program: "app", Host: "a"},
			At: h.Clock, After: h.Clock.Add(100 * time.Hour).Format(time.RFC3339),
		}})
	}
	h.Hold("deploy", "1")
	require.Contains(t, h.evaluateAfter(5*time.Hour), "warning: Long hold deploy")
	acknowledge()
	require.Contains(t, h.problems(), "No problems need attention. 1 acknowledged warning: Long hold deploy")
	require.Contains(t, h.evaluateAfter(time.Hour), "No problems need attention. 1 acknowledged")
	h.Hold("deploy")
	require.Equal(t, "No problems need attention.", h.evaluateAfter(time.Second))
	h.Hold("deploy", "2")
	h.evaluateAfter(2 * time.Minute)
	require.Regexp(t, "^warning: Long hold deploy", h.evaluateAfter(5*time.Hour), "the acknowledgement should not cover the next hold")

	// A restarted console replays the acknowledgement, which applies only if it was made during the current hold.
	for held, want := range map[time.Duration]string{5 * time.Hour: "No problems need attention. 1 acknowledged", 10 * time.Hour: "warning: Long hold deploy"} {
		restarted := newFixture(t)
		restarted.Clock = livetest.Noon.Add(held)
		acknowledged := livetest.Noon.Add(5 * time.Hour)
		restarted.Hold("deploy", "1")
		restarted.alerts.ApplyAuditLog("etcd", []recipes.Act{{
			Do: recipes.ActAcknowledge, Kind: recipes.KindMutex, Name: "deploy", Part: "lock-held", At: acknowledged, After: acknowledged.Add(100 * time.Hour).Format(time.RFC3339),
		}})
		require.Contains(t, restarted.evaluateAfter(5*time.Hour), want)
	}
}

func TestRowFollowsItsProblem(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.Hold("slow", "1")
	h.HoldSince(h.Clock.Add(3*time.Hour), "fine", "2")
	before := h.list(0)
	h.evaluateAfter(5 * time.Hour)
	<-before.Signals.Parts
	after := h.list(before.Revision)
	require.Equal(t, []string{"slow"}, livetest.Names(after.Rows), "time alone changes the row, and no other")
	require.Contains(t, string(h.pages.Row(after.Rows[0])), "Long hold")
	h.evaluateAfter(time.Second)
	require.Empty(t, h.list(after.Revision).Rows, "publishing a flag causes no further changes")

	h.Hold("slow", "3")
	h.evaluateAfter(time.Second)
	require.NotContains(t, string(h.pages.Row(h.list(after.Revision).Rows[0])), "Long hold")
}

func TestEveryConditionHasATitle(t *testing.T) {
	t.Parallel()
	for _, rule := range problems.Defaults() {
		require.NotEmpty(t, problemTitles[rule.When], rule.When)
	}
}
