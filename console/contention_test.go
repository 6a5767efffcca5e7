package console

import (
	"context"
	"errors"
	"fmt"
	"html"
	"iter"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/labstack/echo/v4"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// pastHolds is a record.Follower that reports the given holds.
type pastHolds []recipes.HoldRecord

func (pastHolds) Engine() string { return "test" }

func (p pastHolds) Follow(context.Context, recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		for _, h := range p {
			if !yield(recipes.Event{Type: recipes.EventHold, Hold: h}, nil) {
				return
			}
		}
	}
}

// waitedHold returns a hold of one second that was requested some time before baseTime.
func waitedHold(name string, ago, wait time.Duration) recipes.HoldRecord {
	since := baseTime.Add(-ago)
	return recipes.HoldRecord{
		Kind: recipes.KindMutex, Name: name, Since: since, End: recipes.EndReleased,
		Granted: recipes.Moment{At: since.Add(wait)}, Ended: recipes.Moment{At: since.Add(wait + time.Second)},
	}
}

// contentionConsole returns a console at baseTime with the backends prod and staging. ann may see everything, and bob
// only team/ on prod.
func contentionConsole(t *testing.T, history Recorder) *Console {
	var backends []Backend
	for _, name := range []string{"prod", "staging"} {
		backends = append(backends, Backend{Name: name, Recorded: "etcd://" + name, Client: newWatchClient(t, newFakeStore("etcd"))})
	}
	c := must(New(backends, &Options{Record: history, Now: func() time.Time { return baseTime }, TrustedProxies: loopback, Access: parsePolicy(`
rules:
  - {users: [ann], may: [see]}
  - {users: [bob], clusters: [prod], names: [team/], may: [see]}
`)}))
	c.trends.timeout = waitTimeout
	runConsole(t, c)
	return c
}

func historyOf(t *testing.T, prod, staging pastHolds) Recorder {
	history := openHistory(t)
	require.NoError(t, history.Follow(t.Context(), "etcd://prod", prod))
	require.NoError(t, history.Follow(t.Context(), "etcd://staging", staging))
	return history
}

func requestAs(user, path string) *http.Request {
	request := httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil)
	request.RemoteAddr, request.Header = "127.0.0.1:1", userHeader(user, "")
	return request
}

var contentionTags = regexp.MustCompile(`<[^>]*>`)

func contentionText(c *Console, user, query string) (code int, text, markup string) {
	return mainText(c, user, "/contention"+query)
}

// mainText returns the status of a page, and the text and markup of its main element.
func mainText(c *Console, user, path string) (code int, text, markup string) {
	response := httptest.NewRecorder()
	c.ServeHTTP(response, requestAs(user, path))
	_, markup, _ = strings.Cut(response.Body.String(), "<main")
	return response.Code, collapseSpace(html.UnescapeString(contentionTags.ReplaceAllString(markup, " "))), markup
}

func trendsMarkup(t *testing.T, c *Console, user, backend string) string {
	var markup strings.Builder
	ec := c.router.NewContext(requestAs(user, "/"), httptest.NewRecorder())
	require.NoError(t, c.authenticate(func(echo.Context) error { return c.overviewTrends(ec, backend).Render(t.Context(), &markup) })(ec))
	return markup.String()
}

func TestContentionComparesPeriods(t *testing.T) {
	t.Parallel()
	const s, h = time.Second, time.Hour
	follower := waitedHold("leader", 20*h, 10*h)
	follower.Kind = recipes.KindElection
	c := contentionConsole(t, historyOf(t, pastHolds{
		waitedHold("steady", 50*h, 0), waitedHold("steady", 30*h, 40*s), waitedHold("steady", 2*h, 40*s), follower,
		waitedHold("growing", 30*h, 10*s), waitedHold("growing", 90*time.Minute, 25*s), waitedHold("growing", time.Minute, 5*s),
	}, pastHolds{waitedHold("<b>new</b>", 3*h, 2*s)}))
	for query, wants := range map[string][]string{
		"": {
			"Contention is getting worse: clients waited 1m 12s in total in the last 24 hours, up from 50.0 s in the previous 24 hours.",
			"growing has the largest increase (20.0 s more).", "Holds 4 was 2",
			"steady prod 40.0 s 40.0 s +0% 40.0 s 1 1 Charts History growing prod 30.0 s 10.0 s +200% 25.0 s 2 2 Charts History <b>new</b> staging 2.00 s 0 s new",
			"This console is not recording prod at the moment",
		},
		"?period=1h":                 {"Contention is easing: clients waited 5.00 s in total in the last hour, down from 25.0 s in the previous hour."},
		"?name=steady":               {"Contention is steady", "Only the lock steady"},
		"?period=7d":                 {"Clients waited 2m 02s in total in the last 7 days. The most contended lock is steady", "no holds of these locks are recorded for the previous 7 days"},
		"?prefix=gr":                 {"the history of these locks starts at 2026-11-29 21:00:11 and does not cover the previous 24 hours", "growing prod 30.0 s 25.0 s 2 2"},
		"?prefix=gr*":                {"growing prod 30.0 s"},
		"?backend=staging":           {"Clients waited 2.00 s in total"},
		"?since=4h&until=1h":         {"Clients waited 1m 07s in total in the selected period.", "From 2026-11-30 23:00:00 to 2026-12-01 02:00:00", "Holds per 2 minutes"},
		"?since=1h&until=2027-01-01": {"Contention is easing: clients waited 5.00 s in total in the selected period, down from 1m 05s in the previous period."},
		"?prefix=lead":               {"No holds or waits are recorded for the last 24 hours."},
	} {
		code, text, _ := contentionText(c, "ann", query)
		require.Equal(t, http.StatusOK, code, query)
		for _, want := range wants {
			require.Contains(t, text, want, query)
		}
		require.NotContains(t, text, "leader")
	}
	_, _, markup := contentionText(c, "ann", "?period=168h&backend=prod")
	for _, link := range []string{
		"/object?backend=prod&kind=mutex&name=growing", "/history?backend=prod&kind=mutex&name=growing&span=7d",
		"/contention?backend=prod&name=growing&period=7d", "/contention?backend=prod&period=30d",
	} {
		require.Contains(t, markup, `href="`+html.EscapeString(link)+`"`)
	}
	for query, want := range map[string]string{
		"?period=2h": "expected 1h, 24h, 7d or 30d", "?span=7d": "Use “period” instead", "?name=a&prefix=b": "remove one of the two",
		"?period=1h&since=2h": "it conflicts with", "?since=2027-01-01&until=2027-01-02": "it must be in the past", "?since=1h&until=2h": "must be later",
	} {
		code, text, _ := contentionText(c, "ann", query)
		require.Equal(t, http.StatusBadRequest, code, query)
		require.Contains(t, text, want)
	}
}

// TestContentionObeysAccessRules checks that a restricted user's pages do not depend on other objects in any way.
func TestContentionObeysAccessRules(t *testing.T) {
	t.Parallel()
	own := pastHolds{waitedHold("team/a", 30*time.Hour, time.Second), waitedHold("team/a", time.Hour, 3*time.Second)}
	others := pastHolds{waitedHold("hidden", 100*time.Hour, time.Minute), waitedHold("hidden", 5*time.Hour, time.Minute)}
	alone := contentionConsole(t, historyOf(t, own, nil))
	shared := contentionConsole(t, historyOf(t, append(others, own...), pastHolds{waitedHold("team/a", time.Minute, 9*time.Second)}))
	require.NotEqual(t, trendsMarkup(t, alone, "ann", ""), trendsMarkup(t, shared, "ann", ""))
	require.Equal(t, trendsMarkup(t, alone, "bob", ""), trendsMarkup(t, shared, "bob", ""))
	require.Contains(t, trendsMarkup(t, shared, "bob", ""), "Total wait per 30 minutes: the peak is 3.00 s")
	require.Contains(t, trendsMarkup(t, shared, "ann", "staging"), "Total wait per second: the peak is 1.00 s")
	for _, query := range []string{"", "?period=7d", "?name=hidden", "?prefix=h", "?backend=prod"} {
		_, _, want := contentionText(alone, "bob", query)
		code, _, got := contentionText(shared, "bob", query)
		require.Equal(t, http.StatusOK, code)
		require.Equal(t, want, got, query)
	}
	_, text, _ := contentionText(shared, "bob", "")
	require.Contains(t, text, "team/a 3.00 s")
	code, _, _ := contentionText(shared, "bob", "?backend=staging")
	require.Equal(t, http.StatusNotFound, code)
	_, text, _ = contentionText(shared, "ann", "")
	require.Contains(t, text, "hidden prod 1m 00s")
}

func TestContentionStatesWhatIsUnknown(t *testing.T) {
	t.Parallel()
	for want, history := range map[string]Recorder{"start it with --record": nil, "does not report contention": &fakeHistory{}} {
		c := contentionConsole(t, history)
		code, text, _ := contentionText(c, "ann", "")
		require.Equal(t, http.StatusOK, code)
		require.Contains(t, text, want)
		require.Contains(t, trendsMarkup(t, c, "ann", ""), want)
	}
	var polled pastHolds
	for i := range 30 {
		h := waitedHold(fmt.Sprint("lease-", i), time.Hour, 3*time.Second)
		h.Granted.After, h.End = h.Granted.At.Add(-time.Second), recipes.EndUnknown
		polled = append(polled, h)
	}
	c := must(New([]Backend{{Name: "k8s", Recorded: "etcd://prod", Client: newWatchClient(t, newFakeStore("k8s")), LocksOnly: true}},
		&Options{Record: historyOf(t, polled, nil), Now: func() time.Time { return baseTime }}))
	_, text, _ := contentionText(c, "", "")
	for _, want := range []string{"k8s has no wait queue", "Wait time, p99 unknown", "Lost holds unknown", "Showing the top 25 of 30 locks"} {
		require.Contains(t, text, want)
	}
}

func TestChartsFitTheHistory(t *testing.T) {
	t.Parallel()
	for age, want := range map[time.Duration]string{
		30 * time.Second: "Locks since 2026-12-01 02:59:30.*Holds per second",
		2 * time.Hour:    "Locks since 2026-12-01 01:00:00.*Holds per 2 minutes",
		15 * time.Hour:   "Locks since 2026-11-30 11:31:00.*Holds per 30 minutes",
		50 * time.Hour:   "Locks in the last 24 hours.*Holds per 30 minutes",
	} {
		c := contentionConsole(t, historyOf(t, pastHolds{waitedHold("a", age, time.Second), waitedHold("a", 5*time.Second, 0)}, nil))
		require.Regexp(t, want, collapseSpace(contentionTags.ReplaceAllString(trendsMarkup(t, c, "ann", ""), " ")))
	}
}

// A slowHistory answers each query for contention with the next error from a channel.
type slowHistory struct {
	fakeHistory
	results chan error
	queries atomic.Int64
}

func (h *slowHistory) Contention(ctx context.Context, _ record.ContentionQuery) (record.Contention, error) {
	h.queries.Add(1)
	select {
	case err := <-h.results:
		return record.Contention{}, err
	case <-ctx.Done():
		return record.Contention{}, ctx.Err()
	}
}

func TestContentionDoesNotShowZeroForUnobservedTime(t *testing.T) {
	t.Parallel()
	unseen := waitedHold("a", 10*time.Minute, time.Second)
	unseen.End = recipes.EndUnknown
	_, text, _ := contentionText(contentionConsole(t, historyOf(t, pastHolds{waitedHold("a", 30*time.Minute, time.Second), unseen}, nil)), "ann", "?period=1h")
	require.Contains(t, text, "The end of 1 hold or wait was not observed, so the totals may be too low.")
	require.Contains(t, text, baseTime.Add(-30*time.Minute).Format(time.DateTime))
	require.NotContains(t, text, baseTime.Add(-20*time.Minute).Format(time.DateTime))
}

func TestTrendsDoNotHoldUpTheOverview(t *testing.T) {
	t.Parallel()
	history := &slowHistory{results: make(chan error)}
	c := contentionConsole(t, history)
	c.trends.timeout = time.Millisecond
	shows := func(text string) func() bool {
		return func() bool { return strings.Contains(trendsMarkup(t, c, "ann", ""), text) }
	}
	for range 3 {
		require.True(t, shows("has not responded yet")())
	}
	eventually(t, "the requests should share a query", func() bool { return history.queries.Load() == 1 })
	history.results <- errors.New("disk failure")
	eventually(t, "the error should be reported and retried", func() bool { return shows("Cannot read the history")() && history.queries.Load() == 2 })
	history.results <- nil
	eventually(t, "a reload should find the result", shows("No holds or waits are recorded"))
	eventually(t, "the result should expire", func() bool { return shows("No holds")() && history.queries.Load() == 3 })
	require.True(t, shows("No holds")(), "the previous result is shown while the next query is running")
}

func TestBrowserFindsGrowingContention(t *testing.T) {
	t.Parallel()
	var holds pastHolds
	for hour := range 15 * 24 {
		ago := time.Duration(hour+1) * time.Hour
		holds = append(holds, waitedHold("deploy", ago, time.Duration(400-hour)*time.Second), waitedHold(strings.Repeat("long", 50), ago, time.Second))
	}
	url := serve(t, must(New([]Backend{{Name: "prod", Recorded: "etcd://prod", Client: newWatchClient(t, newFakeStore("etcd"))}},
		&Options{Record: historyOf(t, holds, nil), Now: func() time.Time { return baseTime }})))
	page := startBrowser(t).openTab()
	page.open(url + "/")
	page.click(`.sections a[href="/contention"]`)
	page.click(`a[data-period="7d"]`)
	page.waitFor("location.search === '?period=7d' && /getting worse.*deploy has the largest increase/.test(document.querySelector('.said').innerText)")
	page.checkAccessibility()
	page.do(withScheme("dark"), chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	page.checkAccessibility()
	require.Equal(t, "390", page.eval("String(document.documentElement.scrollWidth)"))
	page.typeInto("input[name=prefix]", "dep")
	page.click(".contention form button")
	page.waitFor("location.search === '?period=7d&prefix=dep' && document.querySelectorAll('.contended tbody tr').length === 1")
	page.click(".contended .links a:last-child")
	page.waitFor("location.pathname === '/history' && document.querySelector('h1').innerText === 'deploy'")
}
