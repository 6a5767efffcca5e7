package ui

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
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

// part returns the markup of a part of the list page.
func (f fixture) part(id string) string {
	var parts []*Part
	f.pages.read(func(tx live.Tx) { parts = f.pages.listParts(tx, summaryKey{}) })
	return string(parts[slices.IndexFunc(parts, func(p *Part) bool { return p.ID == id })].HTML())
}

// problems returns the text of the problems on the list page, without their links.
func (f fixture) problems() string {
	return regexp.MustCompile(` (Acknowledge|Change) \S+`).ReplaceAllString(textOf(f.part("needs")), "")
}

// after advances the clock, evaluates the rules and returns the problems.
func (f fixture) after(d time.Duration) string {
	f.Clock = f.Clock.Add(d)
	f.alerts.Evaluate()
	return f.problems()
}

func TestReplaysWhatChanged(t *testing.T) {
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
	require.Equal(t, []string{"a", "c"}, livetest.Names(u.Rows), "each lock once, however often it changed")
	require.NotContains(t, string(h.pages.Row(u.Rows[1])), "html", "a lock that is free is a row that is gone")

	require.True(t, h.list(0).Full, "a page that knows nothing gets everything")
	require.True(t, h.list(u.Revision+1).Full, "a page from the future knows nothing")
	require.Equal(t, []string{"b", "a"}, livetest.Names(h.list(0).Rows), "everything has no free locks")
}

func TestRendersOnce(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.Hold("a", "1")
	first, second := h.pages.Row(h.list(0).Rows[0]), h.pages.Row(h.list(0).Rows[0])
	require.Same(t, &first[0], &second[0])
	sum := func(u Content) *Part { return u.Parts[len(u.Parts)-2] }
	one, two := sum(h.list(0)), sum(h.list(0))
	require.Same(t, &one.JSON()[0], &two.JSON()[0])
}

func TestMarksWhatMayBeOutOfDate(t *testing.T) {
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
	require.Equal(t, again, h.Revision(), "no news")

	h.Hold("a", "2") // told while the watch catches up
	h.Synced()
	u = h.list(again)
	require.ElementsMatch(t, []string{"a", "b"}, livetest.Names(u.Rows))
	for _, c := range u.Rows {
		require.NotContains(t, string(h.pages.Row(c)), "stale")
	}
	require.Equal(t, live.StateLive, h.Backends()[0].State)
}

func TestSummary(t *testing.T) {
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

// TestSummaryOfPassingLocks: that elections are held for long is no news.
func TestSummaryOfPassingLocks(t *testing.T) {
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

// TestSendsNoRowForAChart: the chart of a busy limiter moves every second, on its own page.
func TestSendsNoRowForAChart(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.Apply(livetest.Limiter(1, 0))
	h.Clock = h.Clock.Add(time.Second)
	h.Apply(livetest.Limiter(2, 0))
	own := View{Backend: "etcd", Object: recipes.Object{Kind: recipes.KindLimiter, Name: "api"}}
	base := h.Object(own.Backend, own.Object).RowRevision
	require.Eventually(t, func() bool { return h.Object(own.Backend, own.Object).Revision > base }, time.Minute, 10*time.Millisecond)
	require.True(t, h.list(base).Empty())
	u := h.pages.Since(own, base)
	require.Len(t, u.Parts, 1)
	require.Equal(t, []string{"api"}, livetest.Names(h.list(base-1).Rows), "who does not know the last row gets it")
}

// TestKnowsWhatItDoesNotKnow: that there is no such lock is known of a live backend alone.
func TestKnowsWhatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	free := View{Backend: "etcd", Object: recipes.Object{Kind: recipes.KindMutex, Name: "free"}}
	said := func(u Content) string { return string(u.Parts[len(u.Parts)-1].HTML()) }
	require.Contains(t, said(h.pages.Since(free, 0)), "This console has not seen any mutex with this name.")
	base := h.Revision()
	h.Lost(errors.New("gone"))
	require.Contains(t, said(h.pages.Since(free, 0)), "The holder of this lock is unknown.")
	u := h.pages.Since(free, base)
	require.Contains(t, said(u), "The holder of this lock is unknown.")
}

func TestProblemsOnListPage(t *testing.T) {
	t.Parallel()
	j := newFixture(t)
	require.Equal(t, "No problems found so far, but some checks are incomplete.", j.problems(), "nobody has looked")
	require.Equal(t, "No problems need attention.", j.after(0))
	for i := range enoughHolds {
		j.Hold("deploy", fmt.Sprint("x", i))
		j.Clock = j.Clock.Add(14 * time.Second)
		j.Hold("deploy")
	}
	j.Hold("deploy", "1", "2", "3")
	j.Hold("<other>", "4")
	const deploy = "warning: deploy held for since 1 Mar 12:01:10 UTC by prog-1 on web-1 , 2 waiting, the longest for since 1 Mar 11:00:00 UTC ; a typical hold lasts 14 s"
	require.Equal(t, deploy, j.after(0))
	const other = "warning: &lt;other&gt; held for since 1 Mar 12:01:10 UTC by prog-4 on web-1"
	require.Equal(t, other+" "+deploy, j.after(5*time.Hour))

	j.Hold("deploy") // the page need not wait for the evaluator
	require.Equal(t, other, j.problems())
}

// TestProblemsAreFilteredPerScope: people are shown the problems of what they may see, also those whose page is opened later.
func TestProblemsAreFilteredPerScope(t *testing.T) {
	t.Parallel()
	j := newFixture(t)
	j.Hold("billing/a", "1")
	j.Hold("deploy", "1")
	j.after(5 * time.Hour)
	theirs := fixture{Fixture: livetest.New(t)}
	theirs.pages = NewPages(theirs.Model, Config{Alerts: j.alerts, Shows: func(p problems.Problem) bool { return p.Name == "billing/a" }})
	theirs.Hold("billing/a", "1")
	require.Contains(t, theirs.problems(), "billing/a held")
	require.NotContains(t, theirs.problems(), "deploy")
	j.Hold("billing/a")
	require.Contains(t, j.after(time.Second), "deploy")
	require.Equal(t, "No problems need attention.", theirs.problems())
}

// TestAcknowledgementsEnd with what they are of.
func TestAcknowledgementsEnd(t *testing.T) {
	t.Parallel()
	j := newFixture(t)
	acknowledge := func() {
		j.alerts.ApplyActs("etcd", []recipes.Act{{
			Do: recipes.ActAcknowledge, Kind: recipes.KindLock, Name: "deploy", Part: "lock-held", Reason: "why", By: recipes.Owner{Program: "app", Host: "a"},
			At: j.Clock, After: j.Clock.Add(100 * time.Hour).Format(time.RFC3339),
		}})
	}
	j.Hold("deploy", "1")
	require.Contains(t, j.after(5*time.Hour), "warning: deploy")
	acknowledge()
	require.Contains(t, j.problems(), "No problems need attention. 1 acknowledged warning: deploy")
	require.Contains(t, j.after(time.Hour), "No problems need attention. 1 acknowledged")
	j.Hold("deploy")
	require.Equal(t, "No problems need attention.", j.after(time.Second))
	j.Hold("deploy", "2")
	j.after(2 * time.Minute)
	require.Regexp(t, "^warning: deploy", j.after(5*time.Hour), "another hold")

	// A console that is started again is told what was said before, of this hold and of the one before.
	for held, want := range map[time.Duration]string{5 * time.Hour: "No problems need attention. 1 acknowledged", 10 * time.Hour: "warning: deploy"} {
		again := newFixture(t)
		again.Clock = livetest.Noon.Add(held)
		acknowledged := livetest.Noon.Add(5 * time.Hour)
		again.Hold("deploy", "1")
		again.alerts.ApplyActs("etcd", []recipes.Act{{
			Do: recipes.ActAcknowledge, Kind: recipes.KindMutex, Name: "deploy", Part: "lock-held", At: acknowledged, After: acknowledged.Add(100 * time.Hour).Format(time.RFC3339),
		}})
		require.Contains(t, again.after(5*time.Hour), want)
	}
}
