package console

import (
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"
)

func TestBrowserListShowsProblemsInItsRows(t *testing.T) {
	t.Parallel()
	f := startFleet(t, false)
	f.hold(f.process("prod", "backup@db-1"), "healthy")
	page := startBrowser(t).openTab()
	page.openLive(f.url + "/locks")
	hold := f.deadlock("prod", "a", "b")
	const flagged = "[...document.querySelectorAll('#rows tr:has(.mark.is-critical)')].map((tr) => tr.dataset.name + ' ' + tr.querySelector('.flag').textContent).join()"
	page.waitFor(flagged + " === 'a critical: Deadlock,b critical: Deadlock'")
	for _, width := range []int64{1400, 390} {
		page.do(chromedp.EmulateViewport(width, 844))
		page.waitFor("document.querySelector('#list').getBoundingClientRect().top <= 200 && document.documentElement.scrollWidth <= innerWidth")
		page.checkAccessibility()
	}
	page.requireContrast("rows with problems")
	require.Equal(t, "next: app-2", page.eval(rowElement("prod/lock/a")+".querySelector('.next').textContent"))
	require.NoError(t, hold.Unlock(t.Context()))
	page.waitFor(flagged + " === '' && !document.querySelector('.flag')")

	page.open(f.url + "/audit") // the navigation scrolls to the current section
	page.waitFor("document.querySelector('.sections [aria-current=true]').getBoundingClientRect().right <= 390")
}

func TestBrowserObjectWithAProblemIsNotGreen(t *testing.T) {
	t.Parallel()
	f := startFleet(t, false)
	f.hold(f.process("prod", "backup@db-1"), "healthy")
	f.deadlock("prod", "a", "b")
	page := startBrowser(t).openTab()
	const greenMarks = `[...document.querySelectorAll('#object .mark')].filter((mark) =>
		getComputedStyle(mark).backgroundColor === getComputedStyle(document.querySelector('#link .mark')).backgroundColor).length`
	page.openLive(f.url + "/object?backend=prod&name=healthy")
	page.waitFor(greenMarks + " === 2")
	page.openLive(f.url + "/object?backend=prod&name=b")
	page.waitFor("document.querySelector('.need') && " + greenMarks + " === 0")
}

func TestBrowserBadgeFollowsTheBackend(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c, _ := startConsole(t, &Options{Access: parsePolicy("rules: [{groups: sre, may: all}]"), TrustedProxies: loopback}, s)
	page := startBrowser(t).openTab()
	page.openLive(listen(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		maps.Copy(r.Header, userHeader("ann", "sre"))
		c.ServeHTTP(w, r)
	})))
	const badge = "document.querySelector('#link')"
	shows := func(text string) (color string) {
		page.waitFor(badge + ".textContent.trim() === '" + text + "'")
		return page.eval("getComputedStyle(" + badge + ".firstElementChild).backgroundColor")
	}
	loading := shows("loading 1 backend connecting")
	s.load(t)
	green := shows("live")
	s.emit(t, connectionLost("no route"))
	require.NotContains(t, []string{loading, shows("outage 1 backend unreachable")}, green)
	page.checkAccessibility()
	s.load(t)
	require.Equal(t, green, shows("live"))
	page.waitFor("document.querySelector('.visitor') && Math.abs(" + badge + ".getBoundingClientRect().right - document.querySelector('.strip').getBoundingClientRect().right) < 1")
}

func TestBrowserChartShowsValues(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	s.addDeadLetters(3)
	page := startBrowser(t).openTab(command(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Kolkata"}))
	page.openLive(s.url + "/object?backend=mem&kind=queue&name=mails")
	const plot, values = "document.querySelector('.plot > svg')", "document.querySelector('.chart-values').textContent"
	page.waitFor(plot + " && " + values + " === ''")
	page.eval(plot + ".focus(), ''")
	page.waitFor(values + ".includes('Dead letters3')")
	page.checkAccessibility()
	latest := page.eval(values)
	page.press(kb.ArrowLeft)
	require.NotContains(t, []string{latest, ""}, page.eval(values))
	page.press(kb.Escape)
	require.Empty(t, page.eval(values))
	page.mouse(input.DispatchMouseEventTypeMouseMoved, plot)
	page.waitFor(values + " !== ''")
	page.mouse(input.DispatchMouseEventTypeMouseMoved, "")
	page.waitFor(values + " === ''")

	require.Equal(t, "06:00,12:00,18:00", page.eval(`((plot) => {
		Object.assign(plot.dataset, {start: 0, span: 24 * 3600000, tickStep: 6 * 3600000});
		alignTicks(plot);
		return [...plot.querySelectorAll('text')].slice(0, 3).map((text) => text.textContent).join();
	})(`+plot+")"), "ticks are round in the user's time zone")
}

func TestBrowserReportsALongReason(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	page := startBrowser(t).openTab()
	page.open(s.url + "/act?do=pause&backend=mem&kind=queue&name=mails&reason=" + strings.Repeat("%C3%A9", 128))
	const state = "document.querySelector('.dialog').checkValidity() + document.querySelector('#reason-length').textContent"
	page.click("#reason")
	page.press("x")
	page.waitFor(state + " === 'falseThe reason is 257 bytes long. Shorten it to 256 bytes.'")
	page.press(kb.Backspace)
	page.waitFor(state + " === 'true'")
}
