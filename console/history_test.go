package console

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/internal/history/recordlist"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A fakeHistory is a history database with fixed contents.
type fakeHistory struct {
	recordlist.List
	readErr atomic.Pointer[error]
}

func (s *fakeHistory) Follow(ctx context.Context, _ string, _ record.Follower) error {
	<-ctx.Done()
	return ctx.Err()
}

func (s *fakeHistory) Holds(ctx context.Context, q record.Query) iter.Seq2[record.Hold, error] {
	if problem := s.readErr.Load(); problem != nil {
		return func(yield func(record.Hold, error) bool) { yield(record.Hold{}, *problem) }
	}
	return s.List.Holds(ctx, q)
}

// baseTime is the reference time of the holds in test histories.
var baseTime = time.Date(2026, 12, 1, 3, 0, 0, 0, time.UTC)

// historyWithHolds returns a history of n holds that start in groups of three.
func historyWithHolds(n int) *fakeHistory {
	s := &fakeHistory{}
	for i := range n {
		at := baseTime.Add(time.Duration(i/3) * time.Minute)
		s.AllHolds = append(s.AllHolds, record.Hold{Backend: "etcd://a:2379", HoldRecord: recipes.HoldRecord{
			Kind: "mutex", Name: fmt.Sprintf("jobs/%d", i%7), ID: fmt.Sprint("id", i), Token: uint64(i + 1), Owner: recipes.Owner{User: []string{"ann", "bob"}[i%2]},
			Since: at, Granted: recipes.Moment{At: at.Add(time.Second)}, Ended: recipes.Moment{At: at.Add(3 * time.Second)}, End: recipes.EndReleased,
		}})
	}
	s.AuditEntries = []record.Act{{Backend: "etcd://a:2379", Act: recipes.Act{
		Do: recipes.ActBreak, Kind: "mutex", Name: "jobs/1", Reason: "<b>stuck</b>", By: recipes.Owner{User: "ann"}, At: baseTime,
	}}}
	return s
}

func serveHistory(t *testing.T, s *fakeHistory) string {
	t.Helper()
	c := must(New([]Backend{{Name: "etcd a", Client: newClient(t, newFakeStore("etcd")), Recorded: "etcd://a:2379"}}, &Options{Record: s, BasePath: "/locks"}))
	return serve(t, c) + "/locks"
}

func TestHistoryAPIFiltersAndStats(t *testing.T) {
	t.Parallel()
	s := historyWithHolds(25)
	api := serveHistory(t, s) + "/api/"
	for query, want := range map[string]int{
		"": 25, "name=jobs/1": 4, "prefix=jobs/": 25, "prefix=x": 0, "user=ann": 13, "user=ann&name=jobs/1": 2,
		"backend=etcd+a": 25, "backend=etcd://a:2379": 25, "backend=b": 0, "kind=lock": 25, "kind=election,mutex": 25, "kind=queue": 0,
		"since=2026-12-01T03:07:01Z": 4, "until=2026-12-01T03:00:30Z": 3, "since=2026-12-01T03:01:00Z&until=2026-12-01T03:02:00Z": 6,
	} {
		h := getJSON[statejson.History](t, api+"history?"+query, nil)
		require.Nil(t, h.Acts)
		require.Len(t, *h.Holds, want, query)
	}
	latest := (*getJSON[statejson.History](t, api+"history?limit=1", nil).Holds)[0]
	require.Equal(t, s.AllHolds[24], latest.Record(), "the API returns every field")
	acts := getJSON[statejson.History](t, api+"history?acts=true&name=jobs/1", nil)
	require.Nil(t, acts.Holds)
	require.Equal(t, s.AuditEntries[0], (*acts.Acts)[0].Record())

	response, body := get(t, api+"stats?name=jobs/1&since=2026-12-01")
	require.Equal(t, http.StatusOK, response.code)
	require.JSONEq(t, `{"holds":4,"gave_up":0,"broken":0,"expired":0,"unknown":0,"waited":{"count":4,"mean":1,"p50":1,"p99":1,"most":1},
		"held":{"count":4,"mean":2,"p50":2,"p99":2,"most":2},"hours":[{"start":"2026-12-01T03:00:00Z","holds":4}],
		"names":[{"backend":"etcd://a:2379","name":"jobs/1","kind":"mutex","holds":4}]}`, body)
}

// TestHistoryAPIPagination pages through holds with equal start times while new holds are added.
func TestHistoryAPIPagination(t *testing.T) {
	t.Parallel()
	for limit := 1; limit < 8; limit++ {
		s := historyWithHolds(10)
		c := must(New([]Backend{{Name: "a", Client: newClient(t, newFakeStore("etcd"))}}, &Options{Record: s}))
		url := listen(t, c)
		var tokens []string
		for next, more := "", true; more; more = next != "" {
			h := getJSON[statejson.History](t, fmt.Sprintf("%s/api/history?limit=%d&cursor=%s", url, limit, next), nil)
			for _, hold := range *h.Holds {
				tokens = append(tokens, hold.Token)
			}
			next = h.Next
			late := s.AllHolds[9]
			late.Since = late.Since.Add(time.Minute)
			s.AllHolds = append(s.AllHolds, late)
		}
		require.Equal(t, "10 9 8 7 6 5 4 3 2 1", strings.Join(tokens, " "), "page size %d", limit)
	}
}

func TestHistoryAPIErrors(t *testing.T) {
	t.Parallel()
	s := historyWithHolds(1)
	api := serveHistory(t, s) + "/api/"
	for query, want := range map[string]string{
		"history?limit=0":    "Invalid limit “0”: expected an integer between 1 and 1000.\n",
		"history?limit=x%0a": "Invalid limit “x\\n”: expected an integer between 1 and 1000.\n",
		"history?acts=maybe": "Invalid acts “maybe”: expected true or false.\n",
		"history?since=soon": "Invalid since “soon”: use a value such as 7d, 90m, yesterday, 2026-12-01 or \"2026-12-01 03:00\".\n",
		"history?since=2026-12-02&until=2026-12-01T03:00": "Invalid until “2026-12-01T03:00”: it must be later than “since”, but the period is from 2026-12-02T00:00:00Z until 2026-12-01T03:00:00Z.\n",
		"history?kind=Mutex":                              "Invalid kind “Mutex”: use “mutex”.\n",
		"history?kind=":                                   "Invalid kind “”: expected a kind, such as lock, or a comma-separated list of kinds.\n",
		"history?cursor=x":                                "Invalid cursor “x”: expected a cursor from a previous response.\n",
		"history?cursor=" + url.QueryEscape(history.Cursor{At: baseTime, Read: -1}.String()): "Invalid cursor “MjAyNi0xMi0wMVQwMzowMDowMFogLTE”: expected a cursor from a previous response.\n",
		"history?title=x": "Unknown parameter “title”. Valid parameters: name, prefix, kind, backend, user, since, until, limit, cursor, acts, action.\n",
		"stats?limit=3":   "Unknown parameter “limit”. Valid parameters: name, prefix, kind, backend, user, since, until.\n",
	} {
		response, body := get(t, api+query)
		require.Equal(t, http.StatusBadRequest, response.code, query)
		require.Equal(t, want, body)
		require.Contains(t, response.header.Get("Content-Type"), "text/plain")
	}
	problem := errors.New("the disk\nis full")
	s.readErr.Store(&problem)
	response, body := get(t, api+"history")
	require.Equal(t, http.StatusServiceUnavailable, response.code)
	require.Equal(t, "Cannot read the history database: the disk\\nis full\n", body)
	response, body = fetch(t, http.MethodGet, api+"history", http.Header{"Host": {"evil.example"}})
	require.Equal(t, http.StatusMisdirectedRequest, response.code)
	require.NotContains(t, body, "<")

	_, without := startConsole(t, nil, newFakeStore("etcd"))
	for _, path := range []string{"/api/history", "/api/stats"} {
		response, body := get(t, without+path)
		require.Equal(t, http.StatusNotFound, response.code)
		require.Equal(t, "This console does not record history. To enable history, start it with --record.\n", body)
	}
}

// hungDeployHistory returns a history in which a deploy hangs until an operator breaks its lock at 03:20.
func hungDeployHistory() *fakeHistory {
	s := &fakeHistory{}
	deploy := func(host, label string, since, granted, ended time.Duration) recipes.HoldRecord {
		return recipes.HoldRecord{
			Kind: "mutex", Name: "deploy/production", ID: host, Owner: recipes.Owner{Program: "deploy.sh", Host: host, User: "ci", Label: label},
			Since: baseTime.Add(since), Granted: recipes.Moment{At: baseTime.Add(granted)}, Ended: recipes.Moment{At: baseTime.Add(ended)}, End: recipes.EndReleased,
		}
	}
	hung := deploy("build-2", "release 4.2", -47*time.Minute, -47*time.Minute, 20*time.Minute)
	hung.End, hung.By, hung.Reason = recipes.EndBroken, recipes.Owner{Program: "lockctl", Host: "ops", User: "ann"}, "it <b>hung</b>"
	for _, h := range []recipes.HoldRecord{
		deploy("build-1", "release 4.1", -3*time.Hour, -3*time.Hour, -2*time.Hour), hung, deploy("build-7", "release 4.3", -12*time.Minute, 20*time.Minute, 30*time.Minute),
	} {
		s.AllHolds = append(s.AllHolds, record.Hold{Backend: "etcd://a:2379", HoldRecord: h})
	}
	s.AuditEntries = []record.Act{{Backend: "etcd://a:2379", Act: recipes.Act{
		Do: recipes.ActBreak, Kind: "lock", Name: "deploy/production", Part: "build-2", Reason: hung.Reason, By: hung.By, At: hung.Ended.At,
	}}}
	return s
}

const deployHistoryPath = "/history?backend=etcd+a&kind=mutex&name=deploy/production"

func TestHistoryPageDrawsTimeline(t *testing.T) {
	t.Parallel()
	url := serveHistory(t, hungDeployHistory())
	_, page := get(t, url+deployHistoryPath+"&at=2026-12-01T03:00&span=1h")
	require.Equal(t, "At 2026-12-01 03:00:00, the lock was held by deploy.sh on build-2 (release 4.2), which acquired it at 2026-12-01 02:13:00. "+
		"The lock was broken by ann at 2026-12-01 03:20:00 (reason: it &lt;b&gt;hung&lt;/b&gt;). 1 process was waiting.", summaryOf(page))
	require.Regexp(t, `<rect class="failed" x="0%" y="5" width="83.33%"`, page)
	require.Regexp(t, `<rect class="wait" x="30%" y="23" width="53.33%"`, page)
	require.Regexp(t, `<rect class="over" x="83.33%" y="5" width="16.67%"`, page)
	require.Regexp(t, `<use class="broke" x="83.33%"`, page)
	require.Equal(t, 2, strings.Count(page, "<td role=\"cell\" class=\"c-held"), "the table has the same holds")
	for _, title := range []string{"← Earlier", "Zoom in", "Zoom out"} {
		response, other := get(t, strings.TrimSuffix(url, "/locks")+findAttr(t, page, `<a href="([^"]*)">`+title))
		require.Equal(t, http.StatusOK, response.code)
		require.Contains(t, other, "deploy.sh")
	}
	_, again := get(t, strings.TrimSuffix(url, "/locks")+findAttr(t, page, `<a class="itself" href="([^"]*)"`))
	require.Equal(t, summaryOf(page), summaryOf(again))

	_, page = get(t, url+deployHistoryPath+"&at=2026-12-01T01:30&span=10m")
	require.Equal(t, "At 2026-12-01 01:30:00, the lock may or may not have been held. No hold is recorded, but the history of that time is incomplete.", summaryOf(page))
	require.Contains(t, page, "No holds are recorded for this period.")
	for _, bad := range []string{"at=soon", "at=2026-12-01&span=x", "since=2026-12-02&until=2026-12-01", "at=2026-12-01&span=99999w"} {
		response, _ := get(t, url+deployHistoryPath+"&"+bad)
		require.Equal(t, http.StatusBadRequest, response.code, bad)
	}
}

// TestBrowserHistory navigates from the list to a lock's history at 03:00 UTC, in a browser with a different time zone.
func TestBrowserHistory(t *testing.T) {
	t.Parallel()
	c := must(New([]Backend{{Name: "etcd a", Client: newClient(t, newFakeStore("etcd")), Recorded: "etcd://a:2379"}}, &Options{Record: hungDeployHistory()}))
	at, _ := c.model.Backend("etcd a")
	c.watchers[0].Apply(recipes.Object{Kind: "mutex", Name: "deploy/production", Entries: []recipes.Entry{{ID: "1", Kind: "mutex"}}, Holding: 1, HoldingSince: []time.Time{baseTime}})
	require.Equal(t, "etcd a", at.Name)
	page := startBrowser(t).openTab(command(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Tokyo"}))
	page.open(serve(t, c) + "/locks")
	page.waitFor("document.querySelector('#rows a')")
	page.click("#rows a")
	page.waitFor("document.querySelector('.crumbs .past')")
	page.click(".crumbs .past")
	page.waitFor("location.pathname === '/history' && document.querySelectorAll('.timeline rect.failed').length === 1")
	require.Equal(t, "Asia/Tokyo", page.eval("document.querySelector('.itself [data-zone]').innerText"))
	page.eval("document.querySelector('[name=at]').value = '2026-12-01 12:00', ''")
	page.click(".picker button")
	page.waitFor("new URLSearchParams(location.search).get('at') === '2026-12-01T03:00:00Z' && document.querySelector('.said')")
	require.Equal(t, "At 2026-12-01 12:00:00, the lock was held by deploy.sh on build-2 (release 4.2), which acquired it at 2026-12-01 11:13:00. "+
		"The lock was broken by ann at 2026-12-01 12:20:00 (reason: it <b>hung</b>). 1 process was waiting.", collapseSpace(page.eval("document.querySelector('.said').innerText")))
	require.Equal(t, "2026-12-01 12:00:00", page.eval("document.querySelector('[name=at]').value"))
	page.requireContrast("a history")
	page.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	require.Equal(t, "390", page.eval("String(document.documentElement.scrollWidth)"))
}

func TestHistoryPageLinksToOlderHolds(t *testing.T) {
	t.Parallel()
	s := historyWithHolds(7 * 150)
	s.AllHolds[1036].Granted = recipes.Moment{At: s.AllHolds[1036].Ended.At, After: s.AllHolds[1036].Since}
	s.AllHolds[1029].Granted = recipes.Moment{At: s.AllHolds[1029].Ended.At, After: time.Unix(0, 0)}
	url := serveHistory(t, s)
	_, page := get(t, url+"/history?backend=etcd+a&name=jobs/0")
	require.Equal(t, 100, strings.Count(page, `class="c-held`)-1)
	require.Contains(t, textOf(page), "after 2026-12-01")
	require.Contains(t, textOf(page), "by 2026-12-01")
	_, page = get(t, strings.TrimSuffix(url, "/locks")+findAttr(t, page, `<a href="([^"]*)">Show older holds`))
	require.Equal(t, 50, strings.Count(page, `class="c-held`)-1)
}
