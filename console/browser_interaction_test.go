package console

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// openList starts a console with the given entries and opens a tab on path.
func openList(t *testing.T, path string, entries ...driver.Event) (c *Console, page *tab, url string, s *fakeStore) {
	t.Helper()
	page = startBrowser(t).openTab()
	c, url, s = startSynced(t, nil, entries...)
	page.openLive(url + path)
	return c, page, url, s
}

// TestBrowserKeepsSelectionAndClickDuringUpdates selects text in a row and clicks the row while it changes.
func TestBrowserKeepsSelectionAndClickDuringUpdates(t *testing.T) {
	t.Parallel()
	_, page, url, s := openList(t, "/locks", putEntry("hot", "1", 1, program("first")))
	hot := rowElement("etcd/lock/hot")
	turn := 1
	next := func() { // hands the lock to a new holder
		turn++
		s.emit(t, putEntry("hot", fmt.Sprint(turn), uint64(turn), program(fmt.Sprintf("turn-%d", turn))), deleteEntry("hot", fmt.Sprint(turn-1)))
		page.waitFor(fmt.Sprintf("document.body.innerText.includes('turn-%d') && !document.body.innerText.includes('turn-%d')", turn, turn-1))
	}
	page.eval("getSelection().selectAllChildren(" + hot + ".querySelector('.c-name bdi')), ''")
	next()
	require.Equal(t, "hot", page.eval("String(getSelection())"))
	page.eval("getSelection().removeAllRanges(), ''")
	page.mouse(input.DispatchMouseEventTypeMousePressed, hot+".querySelector('.c-holder')")
	next()
	page.mouse(input.DispatchMouseEventTypeMouseReleased, hot+".querySelector('.c-holder')")
	page.waitFor("location.pathname === '/object' && " + isLive)

	page.openLive(url + "/lock?backend=etcd&name=hot")
	s.emit(t, putEntry("hot", "waits", 1000, program("other")))
	page.waitFor(rowElement("waits"))
	page.eval("getSelection().selectAllChildren(" + rowElement("waits") + ".querySelector('.c-host bdi')), ''")
	next()
	require.Equal(t, "web-1", page.eval("String(getSelection())"))
}

// TestBrowserKeepsRowsInPlace checks that rows are not reordered while the pointer is over the table.
func TestBrowserKeepsRowsInPlace(t *testing.T) {
	t.Parallel()
	c, page, _, s := openList(t, "/locks?sort=queue", putEntry("a", "1", 1, program("p")), putEntry("b", "2", 2, program("p")), putEntry("c", "3", 3, program("p")))
	page.mouse(input.DispatchMouseEventTypeMouseMoved, rowElement("etcd/lock/b"))
	testwait.Eventually(t, "the server to learn that the pointer is over the table", func() bool {
		return anonymousModel(c).Stats().PinnedWindows > 0
	})
	s.emit(t, putEntry("c", "4", 4, program("q")), deleteEntry("a", "1"), putEntry("0", "5", 5, program("p")))
	page.waitFor(rowElement("etcd/lock/0") + " && " + rowElement("etcd/lock/c") + ".dataset.depth === '1'")
	page.waitFor(rowElement("etcd/lock/a") + ".innerText.includes('free')")
	page.waitForRows("a,b,c,0")
	page.waitFor("document.querySelector('#count').innerText === '3 objects'")
	require.Equal(t, "true", page.eval("String(document.querySelector('#waits').checkVisibility())"))
	s.emit(t, putEntry("a", "6", 6, program("again")))
	page.waitFor(rowElement("etcd/lock/a") + ".innerText.includes('again')")
	page.waitForRows("a,b,c,0")

	page.mouse(input.DispatchMouseEventTypeMouseMoved, "")
	page.waitFor(shownNames + " === 'c,0,a,b'")
	require.Equal(t, "false", page.eval("String(document.querySelector('#waits').checkVisibility())"))
	s.emit(t, deleteEntry("a", "6"))
	page.waitFor(shownNames + " === 'c,0,b'")
}

func TestBrowserBackRestoresFilter(t *testing.T) {
	t.Parallel()
	url, _ := startWithAllKinds(t)
	list := startBrowser(t).openTab()
	list.openLive(url + "/locks?sort=-name")
	all := list.eval(shownNames)
	list.click("#kinds [data-kind=queue]")
	list.waitForRows("mail")
	list.click("#kinds [data-kind=lock]")
	list.back()
	list.waitFor(shownNames + " === 'mail'")
	list.waitFor(selectedKind + " === 'queue 1'")
	list.back()
	list.waitFor(shownNames + " === '" + all + "'")
	require.Equal(t, "?sort=-name", list.eval("location.search"))

	// The second tab stop skips to the rows.
	list.openLive(url + "/locks")
	list.press(kb.Tab, kb.Tab, kb.Enter, kb.Tab)
	require.Equal(t, "api", list.eval("document.activeElement.closest('tr').dataset.name"))
}

// TestBrowserShowsClockSkewAndFreezesStaleTimes checks that a future timestamp is flagged, and that durations stop
// while the backend is unreachable.
func TestBrowserShowsClockSkewAndFreezesStaleTimes(t *testing.T) {
	t.Parallel()
	ahead := putEntry("ahead", "1", 1, program("p"))
	ahead.Entry.Value = []byte(strings.Replace(string(ahead.Entry.Value), time.Now().Format(`"since":"2006`), `"since":"2999`, 1))
	_, page, _, s := openList(t, "/locks", ahead, putEntry("held", "2", 2, program("p")))
	const timeText, timeTitle = ".querySelector('time').innerText", ".querySelector('time').title"
	require.Regexp(t, `^clock \+\d+d$`, page.eval(rowElement("etcd/lock/ahead")+timeText))
	require.Contains(t, page.eval(rowElement("etcd/lock/ahead")+timeTitle), "a clock that is ahead")

	s.emit(t, connectionLost("gone fishing"))
	page.waitFor(rowElement("etcd/lock/held") + ".dataset.asof")
	frozen := page.eval(rowElement("etcd/lock/held") + timeText)
	page.waitFor("Date.now() - " + rowElement("etcd/lock/held") + ".dataset.asof > 2500")
	require.Equal(t, frozen, page.eval(rowElement("etcd/lock/held")+timeText))
}

// TestBrowserDoesNotTruncateNumbers checks that large counts and the ends of long names stay visible in narrow cells.
func TestBrowserDoesNotTruncateNumbers(t *testing.T) {
	t.Parallel()
	var waiting []driver.Event
	for i := range 1235 {
		waiting = append(waiting, putEntry("hot", fmt.Sprint(i), uint64(i+1), program("p")))
	}
	for i := range 3 {
		waiting = append(waiting, putEntry(fmt.Sprintf("%s/step-0%d", strings.Repeat("long", 20), i), "1", 1, program("p")))
	}
	_, page, _, _ := openList(t, "/locks", waiting...)
	// visibleText returns an element's text, or "cut" if the element overflows its cell.
	const visibleText = `((text) => { const [box, cell] = [text, text.closest('td, th')].map((e) => e.getBoundingClientRect());
		return box.left >= cell.left && box.right <= cell.right ? text.innerText : 'cut'; })`
	require.Equal(t, "1234", page.eval(visibleText+"("+rowElement("etcd/lock/hot")+".querySelector('.c-queue b'))"))
	// A truncated name shows its end, and is still one piece of text.
	page.waitFor(`[...document.querySelectorAll('#rows .c-name a')].filter((a) => parseFloat(getComputedStyle(a, '::after').width) > 0)
		.map((a) => a.dataset.end).join() === '/step-00,/step-01,/step-02'`)
	long := strings.Repeat("long", 20) + "/step-01"
	require.Equal(t, long, page.eval("find('"+long+"') && getSelection().toString()"))

	// On a phone, the numbers in a limiter's process table do not overlap.
	s := newFakeStore("zookeeper")
	c, url := startConsole(t, nil, s)
	s.load(t, putValue(driver.SpaceRate, "api", 40, limiterRecord(500, 20), recipes.Owner{}))
	awaitLive(t, c)
	page.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	page.openLive(url + "/object?backend=zookeeper&kind=limiter&name=api")
	require.Equal(t, "true", page.eval(`(() => {
		const [out, wanted] = [...document.querySelectorAll('.of-limiter tbody .c-number')].map((e) => e.getBoundingClientRect());
		return String(out.bottom <= wanted.top || out.right <= wanted.left);
	})()`))
}

// TestBrowserShowsPendingSearch checks that the page does not report an empty result before the server has responded.
func TestBrowserShowsPendingSearch(t *testing.T) {
	t.Parallel()
	c, page, _, _ := openList(t, "/locks", putEntry("a", "1", 1, program("p")), putEntry("b", "2", 2, program("p")))
	const nothing = "document.querySelector('#nomatch').checkVisibility()"
	anonymousModel(c).View(func(live.Tx) { // blocks the server
		page.press("/", "q") // matches no object
		page.waitFor("document.querySelector('#count').innerText === 'Searching…'")
		require.Equal(t, "false", page.eval("String("+nothing+")"))
	})
	page.waitFor(nothing + " && document.querySelector('#count').innerText === '0 of 2 objects'")
}
