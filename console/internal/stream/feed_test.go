package stream

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/livetest"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/problems"
)

// A fixture is a model with its pages, and an evaluator that runs only when the test calls it.
type fixture struct {
	*livetest.Fixture
	alerts *alerts.Evaluator
	pages  *ui.Pages
}

func newFixture(t testing.TB) fixture {
	f := fixture{Fixture: livetest.New(t)}
	f.alerts = alerts.New(f.Model, alerts.Config{Rules: problems.Defaults()})
	f.pages = ui.NewPages(f.Model, ui.Config{Alerts: f.alerts})
	return f
}

// TestWindow moves a window over a list, which changes.
func TestWindow(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	for i := range 100 {
		h.Hold(fmt.Sprintf("lock-%02d", i), "1")
	}
	p := NewWindowFeed(h.pages, Query{Number: 1, Count: 10})
	defer p.Close()
	next := func() (rows []string, keys int) {
		t.Helper()
		d, _ := p.Next()
		require.NotNil(t, d)
		require.Equal(t, p.number, d.Number)
		if d.Keys != nil {
			keys = len(*d.Keys)
		}
		return livetest.Names(d.rows), keys
	}
	nothing := func() {
		t.Helper()
		d, _ := p.Next()
		require.Nil(t, d)
	}
	rows, keys := next()
	require.Equal(t, "lock-00", rows[0])
	require.Len(t, rows, 10)
	require.Equal(t, 10, keys)
	nothing()

	p.SetQuery(Query{Number: 2, First: 5, Count: 10})
	rows, keys = next()
	require.Equal(t, []string{"lock-10", "lock-11", "lock-12", "lock-13", "lock-14"}, rows, "the others it has")
	require.Equal(t, 10, keys)

	h.Hold("lock-07", "2")
	rows, _ = next()
	require.Equal(t, []string{"lock-07"}, rows)

	p.SetQuery(Query{Number: 2, First: 1000, Count: 10})
	rows, _ = next()
	require.Equal(t, "lock-90", rows[0], "the last window of the list")

	// Rows in use stay in the window, and in their order.
	p.SetQuery(Query{Number: 3, Count: 3, Sort: "queue"})
	next()
	p.SetQuery(Query{Number: 3, Count: 3, Sort: "queue", Pinned: true})
	require.Equal(t, []string{"lock-00", "lock-01", "lock-02"}, livetest.Names(p.rows))
	h.Hold("lock-50", "1", "2")
	h.Hold("lock-01")
	rows, _ = next()
	require.Equal(t, []string{"lock-01"}, rows)
	require.Equal(t, []string{"lock-00", "lock-01", "lock-02"}, livetest.Names(p.rows))
	require.True(t, p.position.Unsorted)
	p.SetQuery(Query{Number: 3, Count: 3, Sort: "queue"})
	next()
	require.Equal(t, []string{"lock-50", "lock-00", "lock-01"}, livetest.Names(p.rows))
}

// TestWindowStaysWithItsRows: what comes and goes before a window moves it along.
func TestWindowStaysWithItsRows(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.Linger, h.pages.SummaryInterval = 0, 0
	for i := range 100 {
		h.Hold(fmt.Sprintf("lock-%02d", i), "1")
	}
	p := NewWindowFeed(h.pages, Query{First: 40, Count: 3})
	defer p.Close()
	shows := func(first int, names ...string) {
		t.Helper()
		p.Next()
		require.Equal(t, names, livetest.Names(p.rows))
		require.Equal(t, first, p.position.First)
	}
	shows(40, "lock-40", "lock-41", "lock-42")
	h.Hold("a", "1")
	h.Hold("b", "1")
	shows(42, "lock-40", "lock-41", "lock-42")
	h.Hold("lock-40")
	require.Eventually(t, func() bool { p.Next(); return p.position.Length == 101 }, time.Minute, time.Millisecond)
	shows(42, "lock-41", "lock-42", "lock-43")
	h.Lost(errors.New("gone"))
	h.Synced() // which sorts everything anew
	shows(42, "lock-41", "lock-42", "lock-43")

	// The page knows of that. It has the rows stay, or asks for others.
	require.Equal(t, 42, p.position.First)
	h.Hold("c", "1")
	p.SetQuery(Query{Number: 1, First: 42, Count: 3, Pinned: true})
	shows(43, "lock-41", "lock-42", "lock-43")
	p.SetQuery(Query{Number: 2, First: 40, Count: 3})
	shows(40, "lock-37", "lock-38", "lock-39")
	p.SetQuery(Query{Number: 3, First: 99, Count: 3})
	shows(99, "lock-97", "lock-98", "lock-99")
	h.Hold("z", "1")
	shows(99, "lock-97", "lock-98", "lock-99")
}

func TestQueriesAreClamped(t *testing.T) {
	t.Parallel()
	q, err := decodeQuery([]byte(`{"number":7,"q":"  Web  1 ","first":-5,"count":1000000,"sort":"nothing","kind":"\u0007"}`))
	require.NoError(t, err)
	require.Equal(t, Query{Number: 7, Text: "  Web  1 ", Count: maxWindowRows, Sort: "nothing", Kind: "\a"}, q)
	require.Equal(t, live.NewFilter("web 1", "", "", live.ByName), q.filter())
	_, err = decodeQuery([]byte("hello"))
	require.Error(t, err)
}

// TestSumsFollow: whoever else has asked for the sums meanwhile, pages are told the latest ones before long.
func TestSumsFollow(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	p := NewWindowFeed(h.pages, Query{Count: 10})
	defer p.Close()
	told := func() (html string) {
		if d, _ := p.Next(); d != nil {
			for _, part := range d.parts {
				html += string(part.HTML())
			}
		}
		return html
	}
	require.Contains(t, told(), `<dt>Locks held</dt><dd class="num">0</dd>`)
	h.Hold("a", "1")
	require.Empty(t, told())
	h.pages.Since(ui.View{}, 1)
	_, changed := p.Next()
	<-changed.Parts
	require.Contains(t, told(), `<dt>Locks held</dt><dd class="num">1</dd>`)
}

// TestPinnedWindowReceivesSummary checks that a page is woken for a new summary while the pointer is over its rows.
func TestPinnedWindowReceivesSummary(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.pages.SummaryInterval = 0
	h.Hold("a", "1")
	p := NewWindowFeed(h.pages, Query{Count: 10, Pinned: true})
	defer p.Close()
	_, changed := p.Next()
	h.alerts.Evaluate()
	<-changed.Parts
	h.Lost(errors.New("gone"))
	require.Len(t, changed.Model, 1)
}

// TestViewersSleep: of all that happens, a viewer is woken by what its window shows.
func TestViewersSleep(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	for i := range 100 {
		h.Hold(fmt.Sprintf("lock-%02d", i), "1")
	}
	h.pages.SummaryInterval = time.Hour
	top, middle := NewWindowFeed(h.pages, Query{Count: 10}), NewWindowFeed(h.pages, Query{First: 40, Count: 10})
	other := NewWindowFeed(h.pages, Query{Text: "prog-x", Count: 10})
	panes := []*WindowFeed{top, middle, other}
	for _, p := range panes {
		p.Next()
		defer p.Close()
	}
	for _, test := range []struct {
		name  string
		ids   []string
		woken []bool
	}{
		{"lock-05", []string{"1", "2"}, []bool{true, false, false}},
		{"lock-45", []string{"1", "2"}, []bool{false, true, false}},
		{"lock-49", nil, []bool{false, true, false}},
		{"lock-10", []string{"2"}, []bool{false, false, false}},
		{"lock-50", []string{"2"}, []bool{false, false, false}},
		{"lock-20-and-a-half", []string{"1"}, []bool{false, false, false}}, // before the window, which stays with its rows
		{"a", []string{"1"}, []bool{true, false, false}},
		{"z", []string{"x"}, []bool{false, false, true}},
	} {
		h.Hold(test.name, test.ids...)
		for i, p := range panes {
			require.Equal(t, test.woken[i], len(p.window.Changed()) > 0, "%s, viewer %d", test.name, i)
			if len(p.window.Changed()) > 0 {
				d, _ := p.Next()
				require.NotNil(t, d)
			}
		}
	}
}

// TestProblemsAreSentOnce: a page is sent what needs somebody when that has changed, and all pages the same text.
func TestProblemsAreSentOnce(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.pages.SummaryInterval = 0
	const maxNeeds = 5 // on the list page
	for i := range maxNeeds + 2 {
		h.Hold(fmt.Sprint("lock-", i), "1")
	}
	h.alerts.Evaluate()
	panes := []*WindowFeed{NewWindowFeed(h.pages, Query{Count: 10}), NewWindowFeed(h.pages, Query{Count: 10})}
	told := func(p *WindowFeed) []byte {
		if d, _ := p.Next(); d != nil {
			for _, part := range d.parts {
				if part.ID == "needs" {
					return part.JSON()
				}
			}
		}
		return nil
	}
	for _, p := range panes {
		defer p.Close()
		require.Contains(t, string(told(p)), "No problems need attention.")
	}
	h.Hold("other", "1")
	require.Nil(t, told(panes[0]), "it is as it was")

	h.Clock = h.Clock.Add(5 * time.Hour)
	h.alerts.Evaluate()
	one, two := told(panes[0]), told(panes[1])
	require.Contains(t, string(one), "and 3 more")
	require.Same(t, &one[0], &two[0])
	h.Hold("lock-6", "1", "2")
	require.Nil(t, told(panes[0]), "it is not among the first")
	h.Hold("lock-1", "1", "2")
	require.Contains(t, string(told(panes[0])), "1 waiting")

	u := h.pages.Since(ui.View{Problems: true}, 0)
	require.Equal(t, maxNeeds+3, strings.Count(string(u.Parts[len(u.Parts)-1].HTML()), "warning:"))
	u = h.pages.Since(ui.View{Problems: true}, u.Revision)
	require.True(t, u.Empty())
}
