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

// holdLocks acquires the locks lock-00 to lock-99.
func (f fixture) holdLocks() {
	for i := range 100 {
		f.Hold(fmt.Sprintf("lock-%02d", i), "1")
	}
}

func TestWindowSendsOnlyNewAndChangedRows(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.holdLocks()
	feed := NewWindowFeed(h.pages, Query{Number: 1, Count: 10})
	defer feed.Close()
	next := func() (rows []string, keys int) {
		t.Helper()
		d, _ := feed.Next()
		require.NotNil(t, d)
		require.Equal(t, feed.number, d.Number)
		if d.Keys != nil {
			keys = len(*d.Keys)
		}
		return livetest.Names(d.rows), keys
	}
	requireNoUpdate := func() {
		t.Helper()
		d, _ := feed.Next()
		require.Nil(t, d)
	}
	rows, keys := next()
	require.Equal(t, "lock-00", rows[0])
	require.Len(t, rows, 10)
	require.Equal(t, 10, keys)
	requireNoUpdate()

	feed.SetQuery(Query{Number: 2, First: 5, Count: 10})
	rows, keys = next()
	require.Equal(t, []string{"lock-10", "lock-11", "lock-12", "lock-13", "lock-14"}, rows, "the client already has the other rows")
	require.Equal(t, 10, keys)

	h.Hold("lock-07", "2")
	rows, _ = next()
	require.Equal(t, []string{"lock-07"}, rows)

	feed.SetQuery(Query{Number: 2, First: 1000, Count: 10})
	rows, _ = next()
	require.Equal(t, "lock-90", rows[0], "the last window of the list")

	// Pinned rows stay in the window and keep their order.
	feed.SetQuery(Query{Number: 3, Count: 3, Sort: "queue"})
	next()
	feed.SetQuery(Query{Number: 3, Count: 3, Sort: "queue", Pinned: true})
	require.Equal(t, []string{"lock-00", "lock-01", "lock-02"}, livetest.Names(feed.rows))
	h.Hold("lock-50", "1", "2")
	h.Hold("lock-01")
	rows, _ = next()
	require.Equal(t, []string{"lock-01"}, rows)
	require.Equal(t, []string{"lock-00", "lock-01", "lock-02"}, livetest.Names(feed.rows))
	require.True(t, feed.position.Unsorted)
	feed.SetQuery(Query{Number: 3, Count: 3, Sort: "queue"})
	next()
	require.Equal(t, []string{"lock-50", "lock-00", "lock-01"}, livetest.Names(feed.rows))
}

func TestWindowKeepsItsRowsWhenEarlierRowsChange(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.Linger, h.pages.SummaryInterval = 0, 0
	h.holdLocks()
	feed := NewWindowFeed(h.pages, Query{First: 40, Count: 3})
	defer feed.Close()
	requireRows := func(first int, names ...string) {
		t.Helper()
		feed.Next()
		require.Equal(t, names, livetest.Names(feed.rows))
		require.Equal(t, first, feed.position.First)
	}
	requireRows(40, "lock-40", "lock-41", "lock-42")
	h.Hold("a", "1")
	h.Hold("b", "1")
	requireRows(42, "lock-40", "lock-41", "lock-42")
	h.Hold("lock-40")
	require.Eventually(t, func() bool { feed.Next(); return feed.position.Length == 101 }, time.Minute, time.Millisecond)
	requireRows(42, "lock-41", "lock-42", "lock-43")
	h.Lost(errors.New("gone"))
	h.Synced() // sorts the whole list again
	requireRows(42, "lock-41", "lock-42", "lock-43")

	// The client knows the new position. It pins the rows, and then requests other ranges.
	require.Equal(t, 42, feed.position.First)
	h.Hold("c", "1")
	feed.SetQuery(Query{Number: 1, First: 42, Count: 3, Pinned: true})
	requireRows(43, "lock-41", "lock-42", "lock-43")
	feed.SetQuery(Query{Number: 2, First: 40, Count: 3})
	requireRows(40, "lock-37", "lock-38", "lock-39")
	feed.SetQuery(Query{Number: 3, First: 99, Count: 3})
	requireRows(99, "lock-97", "lock-98", "lock-99")
	h.Hold("z", "1")
	requireRows(99, "lock-97", "lock-98", "lock-99")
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

// An open page must receive the latest summary even if another reader has already refreshed the cache.
func TestThrottledSummaryCatchesUp(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	feed := NewWindowFeed(h.pages, Query{Count: 10})
	defer feed.Close()
	nextHTML := func() (html string) {
		if d, _ := feed.Next(); d != nil {
			for _, part := range d.parts {
				html += string(part.HTML())
			}
		}
		return html
	}
	require.Contains(t, nextHTML(), `<b class="num">0</b>`)
	h.Hold("a", "1")
	require.Empty(t, nextHTML())
	h.pages.Since(ui.View{}, 1)
	_, changed := feed.Next()
	<-changed.Parts
	require.Contains(t, nextHTML(), `<b class="num">1</b>`)
}

// TestPinnedWindowReceivesSummary checks that a page is woken for a new summary while the pointer is over its rows.
func TestPinnedWindowReceivesSummary(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.pages.SummaryInterval = 0
	h.Hold("a", "1")
	feed := NewWindowFeed(h.pages, Query{Count: 10, Pinned: true})
	defer feed.Close()
	_, changed := feed.Next()
	h.alerts.Evaluate()
	<-changed.Parts
	h.Lost(errors.New("gone"))
	require.Len(t, changed.Model, 1)
}

func TestFeedIsWokenOnlyByChangesInItsWindow(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.holdLocks()
	h.pages.SummaryInterval = time.Hour
	top, middle := NewWindowFeed(h.pages, Query{Count: 10}), NewWindowFeed(h.pages, Query{First: 40, Count: 10})
	other := NewWindowFeed(h.pages, Query{Text: "prog-x", Count: 10})
	feeds := []*WindowFeed{top, middle, other}
	for _, feed := range feeds {
		feed.Next()
		defer feed.Close()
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
		{"lock-20-and-a-half", []string{"1"}, []bool{false, false, false}}, // above the anchored window
		{"a", []string{"1"}, []bool{true, false, false}},
		{"z", []string{"x"}, []bool{false, false, true}},
	} {
		h.Hold(test.name, test.ids...)
		for i, feed := range feeds {
			require.Equal(t, test.woken[i], len(feed.window.Changed()) > 0, "%s, viewer %d", test.name, i)
			if len(feed.window.Changed()) > 0 {
				d, _ := feed.Next()
				require.NotNil(t, d)
			}
		}
	}
}

// Problems are sent only when they change, and all pages share one rendering.
func TestProblemsAreSentOnce(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	const maxTopProblems = 15 // on the overview
	for i := range maxTopProblems + 2 {
		h.Hold(fmt.Sprint("lock-", i), "1")
	}
	h.alerts.Evaluate()
	feeds := []Feed{NewPanelFeed(h.pages, ui.Panel{Name: "overview"}), NewPanelFeed(h.pages, ui.Panel{Name: "overview"})}
	nextProblems := func(feed Feed) []byte {
		if d, _ := feed.Next(); d != nil {
			for _, part := range d.parts {
				if part.ID == "needs" {
					return part.JSON()
				}
			}
		}
		return nil
	}
	for _, feed := range feeds {
		require.Contains(t, string(nextProblems(feed)), "No problems need attention.")
	}
	h.Hold("other", "1")
	require.Nil(t, nextProblems(feeds[0]), "the problems have not changed")

	h.Clock = h.Clock.Add(5 * time.Hour)
	h.alerts.Evaluate()
	one, two := nextProblems(feeds[0]), nextProblems(feeds[1])
	require.Contains(t, string(one), "and 3 more")
	require.Same(t, &one[0], &two[0])
	h.Hold("lock-9", "1", "2")
	require.Nil(t, nextProblems(feeds[0]), "the changed lock is not among the listed problems")
	h.Hold("lock-1", "1", "2")
	require.Contains(t, string(nextProblems(feeds[0])), "1 waiting")

	u := h.pages.Since(ui.View{Problems: true}, 0)
	require.Equal(t, maxTopProblems+3, strings.Count(string(u.Parts[len(u.Parts)-1].HTML()), "warning:"))
	u = h.pages.Since(ui.View{Problems: true}, u.Revision)
	require.True(t, u.Empty())
}
