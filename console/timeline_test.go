package console

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

type fullHistory interface {
	Recorder
	timelineSource
	contentionSource
}

// A coveredHistory is a history database with the coverage that earlier consoles would have stored.
type coveredHistory struct {
	fullHistory
	coverage record.Coverage
}

func (h *coveredHistory) Coverage(context.Context, string, record.Period) (record.Coverage, error) {
	return h.coverage, nil
}

// minuteHold returns a hold whose times are in minutes after baseTime, which is 03:00.
func minuteHold(kind recipes.Kind, name, host string, since, granted, ended int, end recipes.Ending) recipes.HoldRecord {
	return recipes.HoldRecord{
		Kind: kind, Name: name, ID: host, Session: "s", Owner: recipes.Owner{Program: "app", Host: host}, Token: uint64(1000 + since),
		Since: minute(since), Granted: recipes.Moment{At: minute(granted)}, Ended: recipes.Moment{At: minute(ended)}, End: end,
	}
}

// nightHistory returns the history of an incident around 03:00. Unless others is set, it has only the names under team/.
func nightHistory(t *testing.T, others bool) *coveredHistory {
	dana := recipes.Owner{Program: "lockctl", User: "dana"}
	run := minuteHold(recipes.KindJob, "team/export", "batch-1", 0, 0, 6, recipes.EndFailed)
	run.Part, run.Reason = minute(0).Format(time.RFC3339), "disk <b>full</b>"
	holds, acts := pastHolds{run}, []recipes.Act{{Do: recipes.ActFreeze, Name: "team/", Reason: "incident", At: minute(9), After: "until 2026-12-01T03:24:00Z"}}
	if others {
		hung := minuteHold(recipes.KindMutex, "deploy", "ci-1", -45, -45, 15, recipes.EndBroken)
		hung.By, hung.Reason = dana, "it hung"
		holds = append(holds, hung, minuteHold(recipes.KindMutex, "deploy", "ci-2", -15, 15, 21, recipes.EndReleased),
			minuteHold(recipes.KindElection, "billing", "ci-2", -600, -600, -3, recipes.EndSession),
			minuteHold(recipes.KindElection, "billing", "web-2", -590, -3, 200, recipes.EndReleased))
		for i := range 100 {
			holds = append(holds, waitedHold("busy", time.Duration(i+1)*10*time.Second, time.Second))
		}
		acts = append(acts, recipes.Act{Do: recipes.ActBreak, Name: "deploy", Part: "ci-1", Reason: "it hung", At: minute(15)},
			recipes.Act{Do: recipes.ActAsk, Name: "deploy", At: minute(12)},
			recipes.Act{Do: recipes.ActFreeze, Name: "ledger", At: minute(-900), After: "until 2026-12-01T04:00:00Z"})
	}
	history := historyOf(t, holds, nil)
	for _, a := range acts {
		a.Kind, a.By = recipes.KindLock, dana
		require.NoError(t, history.(auditLog).Note(t.Context(), "etcd://prod", a))
	}
	return &coveredHistory{history.(fullHistory), record.Coverage{
		Recorded: []record.Period{{From: minute(-1000), Until: minute(-24)}, {From: minute(-21), Until: minute(300)}},
		Outages:  []record.Period{{From: minute(-24), Until: minute(-18)}}, // another console reconnected sooner
	}}
}

// morningConsole returns a console at 08:00.
func morningConsole(t *testing.T, opts Options) *Console {
	opts.Now = func() time.Time { return minute(300) }
	return must(New([]Backend{{Name: "prod", Recorded: "etcd://prod", Client: newWatchClient(t, newFakeStore("etcd"))}}, &opts))
}

func TestTimelineShowsWhatHappened(t *testing.T) {
	t.Parallel()
	c := morningConsole(t, Options{Record: nightHistory(t, true), ShowValues: true})
	for query, want := range map[string]struct{ shown, hidden []string }{
		"at=03:00": {[]string{
			"1 outage, 3 failures, 2 freezes, 2 operator actions, 105 holds of 4 objects. The history of this period is incomplete.",
			"Lock broken 2026-12-01 03:15:00 deploy app on ci-1 , after 1h 00m: broken by dana (reason: it hung ) Operator action 2026-12-01 03:12:00",
			"Freeze 2026-12-01 03:09:00 team/ Frozen by dana (reason: incident ); ended at 2026-12-01 03:24:00",
			"Run failed 2026-12-01 03:06:00 team/export app on batch-1 , after 6m 00s: disk <b>full</b>",
			"Leader elected 2026-12-01 02:57:00 billing app on web-2", "Leader lost 2026-12-01 02:57:00 billing app on ci-2",
			"Outage 2026-12-01 02:36:00 The console could not reach the backend for 3m 00s", "Freeze 2026-11-30 12:00:00 ledger",
		}, []string{"more events"}},
		"at=03:00&view=table":            {[]string{"billing app on web-2 2 1 1h 00m 0 s deploy app on ci-1 2 1 51m 00s 30m 00s", "busy none 100 0"}, []string{"Drag"}},
		"at=02:37&view=table":            {[]string{"busy unknown"}, nil},
		"at=03:00&prefix=+team/e*":       {[]string{"1 failure, 1 freeze, 1 hold of 1 object"}, []string{"deploy", "ledger"}},
		"at=03:00&host=CI-2":             {[]string{"2 holds of 2 objects", "Leader lost"}, []string{"web-2", "team/"}},
		"at=03:00&kind=election":         {[]string{"1 failure, 2 freezes, 2 holds of 1 object"}, []string{"deploy"}},
		"at=03:00&kind=mutex&prefix=led": {[]string{"1 outage, 1 freeze."}, nil},
		"at=07:00":                       {[]string{"Recorded in this period: nothing."}, []string{"incomplete", "not recorded"}},
		"at=2026-11-01":                  {[]string{"nothing. The history of this period is incomplete.", "not recorded"}, nil},
		"at=tomorrow":                    {[]string{"The period is in the future."}, []string{"not recorded"}},
	} {
		code, text, _ := mainText(c, "", "/timeline?"+query)
		require.Equal(t, http.StatusOK, code, text)
		for _, part := range want.shown {
			require.Contains(t, text, part, query)
		}
		for _, part := range want.hidden {
			require.NotContains(t, text, part, query)
		}
	}
	_, _, markup := mainText(c, "", "/timeline?at=03:00")
	for _, shape := range []string{
		`<rect class="failed" x="0%" y="5" width="75%"`, `<rect class="wait" x="25%" y="23" width="50%"`, `<use class="broke" x="75%"`,
		`<use class="lost" x="45%"`, `<rect class="outage" x="10%" width="5%"`, `<rect class="frozen" x="65%" width="25%"`, `<svg class="usage"`,
	} {
		require.Contains(t, markup, shape)
	}
	require.Equal(t, 1, strings.Count(markup, `<rect class="wait"`), "a standby process is not waiting")
	_, text, _ := mainText(c, "", findAttr(t, markup, `<a href="([^"]*)">\s*Operator action`))
	require.Contains(t, text, "03:12:00 dana")
	require.NotContains(t, text, "it hung")
}

func TestTimelineDoesNotShowDeletedHistoryAsIdle(t *testing.T) {
	t.Parallel()
	history := nightHistory(t, false)
	history.coverage.Trimmed = minute(0)
	_, _, markup := mainText(morningConsole(t, Options{Record: history}), "", "/timeline?at=03:00")
	require.Contains(t, markup, `<rect class="gap" x="0%" width="50%"`)
}

func TestTimelineStatesWhatIsUnknown(t *testing.T) {
	t.Parallel()
	lost, run := minuteHold(recipes.KindMutex, "a", "ci-1", -20, -20, 15, recipes.EndSession), minuteHold(recipes.KindJob, "b", "ci-1", 0, 0, 9, recipes.EndUnknown)
	lost.Ended.After, run.Part = minute(-15), "tick"
	c := morningConsole(t, Options{Record: historyOf(t, pastHolds{lost, run}, nil)})
	_, text, markup := mainText(c, "", "/timeline?at=03:00")
	require.Regexp(t, "1 failure, 1 unknown outcome.*Hold lost by 2026-12-01 03:15:00.*Run interrupted", text)
	require.Contains(t, markup, `<use class="lost inexact" x="75%"`)
	require.Contains(t, markup, `<rect class="unknown" x="50%"`)
	_, text, _ = mainText(c, "", "/timeline?at=03:05&span=10m&view=table")
	require.Regexp(t, "period: 1 unknown outcome.*a possibly app on ci-1 .* b app on ci-1 1 unknown", text, "the loss counts only when it was noticed")
}

func TestContentionDoesNotCompareWithAGap(t *testing.T) {
	t.Parallel()
	history := historyOf(t, pastHolds{waitedHold("a", 5*time.Hour, 0), waitedHold("a", 90*time.Minute, time.Minute), waitedHold("a", 55*time.Minute, time.Second)}, nil)
	for recordedUntil, want := range map[int]string{
		0:   "Contention is easing.*Lost holds 0",
		-45: `03:00:00 \( UTC \) Clients waited.*There is no comparison, because more than a tenth.*prod was not recorded for 45m 00s.*Lost holds unknown`,
	} {
		covered := &coveredHistory{history.(fullHistory), record.Coverage{Recorded: []record.Period{{From: minute(-600), Until: minute(recordedUntil)}}}}
		_, text, _ := contentionText(morningConsole(t, Options{Record: covered}), "", "?since=02:00&until=03:00")
		require.Regexp(t, want, text)
	}
}

func TestTimelineLimitsItsLanes(t *testing.T) {
	t.Parallel()
	holds := pastHolds{minuteHold(recipes.KindMutex, "short", "a", 295, 295, 295, recipes.EndSession)}
	for i := range 40 {
		holds = append(holds, minuteHold(recipes.KindMutex, fmt.Sprint("long-", i), "a", 290, 290, 299, recipes.EndReleased))
	}
	c := morningConsole(t, Options{Record: historyOf(t, holds, nil)})
	_, text, markup := mainText(c, "", "/timeline")
	require.Regexp(t, "07:50:00 – 2026-12-01 08:00:00.*All 41 objects.* short .*long-.*Showing 30 of 41 objects", text)
	_, _, markup = mainText(c, "", findAttr(t, markup, `<a href="([^"]*)">Show up to`))
	require.Equal(t, 40, strings.Count(markup, `<rect class="over"`))
}

func TestTimelineRejectsBadInput(t *testing.T) {
	t.Parallel()
	c := morningConsole(t, Options{Record: nightHistory(t, false)})
	for path, want := range map[string]string{
		"/timeline?at=soon": "Invalid at", "/timeline?at=03:00&tz=Mars": "expected a time zone", "/timeline?name=a": "Use “prefix” instead",
		"/timeline?kind=jobs": "expected one kind", "/timeline?view=list": "expected chart or table", "/timeline?since=1h&until=2h": "must be later",
		"/timeline?since=1971-01-01&until=2100-01-01": "100 years", "/history?backend=prod&name=a&hold=x": "Invalid hold",
		"/history?backend=prod&name=team/export&hold=1.a": "This hold is not in the history",
	} {
		code, text, _ := mainText(c, "", path)
		require.GreaterOrEqual(t, code, http.StatusBadRequest, path)
		require.Contains(t, text, want, path)
	}
	for want, history := range map[string]Recorder{"start it with --record": nil, "does not report timelines": &fakeHistory{}} {
		_, text, _ := mainText(morningConsole(t, Options{Record: history}), "", "/timeline")
		require.Contains(t, text, want)
	}
}

func TestLocalTimesRedirectToUTC(t *testing.T) {
	t.Parallel()
	response := httptest.NewRecorder()
	morningConsole(t, Options{BasePath: "/locks"}).ServeHTTP(response, requestAs("", "/locks/timeline?at=yesterday+3pm&tz=Asia/Tokyo&host=a"))
	require.Equal(t, "/locks/timeline?at=2026-11-30T06%3A00%3A00Z&host=a", response.Header().Get("Location"))
}

// TestTimelineObeysAccessRules checks that a restricted user's page does not depend on other objects in any way.
func TestTimelineObeysAccessRules(t *testing.T) {
	t.Parallel()
	start := func(others bool) *Console {
		c := morningConsole(t, Options{Record: nightHistory(t, others), TrustedProxies: loopback, Access: parsePolicy("rules: [{users: [bob], names: [team/], may: [see]}]")})
		runConsole(t, c)
		return c
	}
	alone, shared := start(false), start(true)
	shared.watchers[0].ApplyFreezes([]recipes.Freeze{{Target: "secret/", At: minute(-5)}})
	for _, query := range []string{"", "&view=table", "&host=ci-1", "&prefix=dep", "&span=7d"} {
		_, want, _ := mainText(alone, "bob", "/timeline?at=03:00"+query)
		_, got, _ := mainText(shared, "bob", "/timeline?at=03:00"+query)
		require.Equal(t, want, got, query)
	}
	_, _, markup := mainText(shared, "bob", "/timeline?at=03:00")
	_, text, _ := mainText(shared, "bob", findAttr(t, markup, `<a href="([^"]*)">\s*Run failed`))
	require.Contains(t, text, "Outcome failed")
	require.NotContains(t, markup+text, "disk", "a job's error requires see-values")
}

// TestBrowserAnswersWhatHappenedAtThree takes three clicks from the first page to the record of a hold.
func TestBrowserAnswersWhatHappenedAtThree(t *testing.T) {
	t.Parallel()
	url := serve(t, morningConsole(t, Options{Record: nightHistory(t, true)}))
	page := startBrowser(t).openTab(command(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Europe/Berlin"}))
	page.open(url)
	page.click(`.sections a[href="/timeline"]`)
	page.shows("Recorded in this period: nothing")
	page.click("[name=at]")
	page.press("4", "x", kb.Enter)
	page.waitFor("document.querySelector('[name=at]').validationMessage.includes('“4x”')")
	page.press(kb.Backspace, ":", "0", "0", kb.Enter) // 03:00 UTC
	page.shows("Lock broken.*04:15:00.*it hung.*Run failed.*Leader lost.*Outage")
	require.Equal(t, "?at=2026-12-01T03%3A00%3A00Z&span=1h", page.eval("location.search"))
	page.checkAccessibility()
	const bar = `a[href*="name=deploy"] rect.failed`
	page.click(bar)
	page.shows(`ci-1.*Outcome\s+broken by .*it hung.*Acquired\s+2026-12-01 03:15:00.*Fencing token\s+955`)
	page.checkAccessibility()

	// A drag that starts and ends on one bar zooms instead of opening the bar.
	page.open(url + "/timeline?at=2026-12-01T03:00Z&kind=mutex")
	mouse := func(event input.DispatchMouseEventType, selector string, fraction float64) {
		coordinate := func(expression string) float64 {
			return must(strconv.ParseFloat(page.eval(fmt.Sprintf("String(((r) => %s)(document.querySelector(%q).getBoundingClientRect()))", expression, selector)), 64))
		}
		page.do(command(input.DispatchMouseEvent, input.DispatchMouseEventParams{
			Type: event, X: coordinate(fmt.Sprint("r.left + r.width * ", fraction)), Y: coordinate("r.top + 8"), Button: "left", ClickCount: 1,
		}))
	}
	mouse("mousePressed", bar, 10.5/45)
	mouse("mouseMoved", bar, 28.5/45)
	require.Contains(t, page.eval(fmt.Sprintf("document.querySelector(%q).parentNode.textContent", bar)), "2026-12-01 03:15:00: app@ci-1", "tooltips have local times")
	mouse("mouseReleased", bar, 28.5/45)
	page.shows(`Timeline.*03:40:\d\d – 2026-12-01 03:58:\d\d`)
	require.Regexp(t, `^\?kind=mutex&since=2026-12-01T02%3A40[^&]*&until=[^&]*$`, page.eval("location.search"))
	page.do(withScheme("dark"), chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	page.click(".usage")
	page.shows(`History.*busy.*03:49:\d\d – 2026-12-01 03:49:\d\d`)
	page.click(".range summary")
	page.checkAccessibility()
	require.Equal(t, "390", page.eval("String(document.documentElement.scrollWidth)"))
}
