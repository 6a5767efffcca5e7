package console

import (
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	selectedKind = "document.querySelector('#kinds [aria-current=true]').innerText.replace(/\\s+/g, ' ')"
	focusedKind  = "document.activeElement.closest('#kinds') ? document.activeElement.dataset.kind : 'elsewhere'"
	shownNames   = "[...document.querySelectorAll('#rows tr')].map((tr) => tr.dataset.name).join()"
)

// waitForRows waits until the list shows exactly the given comma-separated names, in order.
func (b *tab) waitForRows(names string) {
	b.t.Helper()
	b.waitFor(shownNames + " === '" + names + "'")
}

func TestBrowserFiltersByKind(t *testing.T) {
	t.Parallel()
	url, s := startWithAllKinds(t)
	list := startBrowser(t).openTab()
	list.openLive(url + "/locks")
	list.waitFor(selectedKind + " === 'All 13'")

	// Select a kind with the keyboard.
	list.press("t")
	require.Empty(t, list.eval(focusedKind))
	list.press(kb.ArrowRight, kb.Enter)
	require.Equal(t, "lock", list.eval(focusedKind))
	list.waitForRows("boss,job,main,pool")
	list.waitFor(selectedKind + " === 'all locks 4'")
	list.waitFor("document.querySelector('#count').innerText === '4 of 13 objects'")
	require.Equal(t, "?kind=lock", list.eval("location.search"))
	list.press(kb.ArrowRight, kb.ArrowRight, kb.ArrowLeft, kb.Enter)
	list.waitForRows("job")
	list.press("j")
	require.Equal(t, "job", list.eval("document.activeElement.closest('tr').dataset.name"))
	list.press(kb.Escape)
	list.waitFor(selectedKind + " === 'All 13'")
	require.Empty(t, list.eval("location.search"))

	// The focus stays on the kind links after a search and during updates.
	list.press("/", "w", "e", "b", kb.Escape, kb.Escape, "t", kb.ArrowRight, kb.Enter)
	s.emit(t, putMember(driver.SpaceLock, "new", "n1", 80, recipes.KindMutex, "", appOn("app-9")))
	list.waitFor("document.querySelector('#rows [data-name=new]')")
	require.Equal(t, "lock", list.eval(focusedKind))
	list.waitFor(selectedKind + " === 'all locks 5'")
	s.emit(t, putMember(driver.SpaceGroup, "other", "n2", 81, recipes.KindGroup, "", appOn("web-9")))
	list.waitFor("document.querySelector('#kinds [data-kind=group]').innerText.includes('2')")
	list.waitForRows("boss,job,main,new,pool")

	// The filter can be cleared after the last object of its kind is gone.
	list.eval("document.querySelector('#kinds [data-kind=barrier]').click(), ''")
	list.waitForRows("frozen")
	s.emit(t, deletionOf(putValue(driver.SpaceBarrier, "frozen", 33, "{}", appOn(""))))
	list.waitFor("document.querySelector('#nomatch').checkVisibility()")
	list.waitFor(selectedKind + " === 'barrier 0'")
	list.click("#clear")
	list.waitFor(selectedKind + " === 'All 14'")

	// Kinds that do not fit go into a menu, which stays open during updates.
	list.eval("document.querySelector('#more-kinds summary').focus(), ''")
	list.press(kb.Enter)
	s.emit(t, putMember(driver.SpaceGroup, "third", "n3", 82, recipes.KindGroup, "", appOn("web-9")))
	list.waitFor(selectedKind + " === 'All 15'")
	require.Equal(t, "15 objects", list.eval("document.querySelector('#count').innerText"))
	require.Equal(t, "15", list.eval(`String([...document.querySelectorAll('.chips a:not([data-kind=""], [data-kind=lock]) .num, #more-kinds summary .num')]
		.reduce((sum, count) => sum + Number(count.innerText), 0))`), "the kinds add up")
	list.requireContrast("the menu of kinds")
	list.press(kb.ArrowDown, kb.Enter)
	list.waitForRows("ready")
	list.waitFor(selectedKind + " === 'latch 1' && document.querySelector('.chips [data-kind=latch]') && !document.querySelector('.menu[open]')")
	require.Equal(t, "1", list.eval("String(new Set([...document.querySelectorAll('.chips a')].map((a) => a.offsetTop)).size)"), "the links fit on one line")

	list.openLive(url + "/locks?kind=queue")
	list.waitForRows("mail")
	list.waitFor(selectedKind + " === 'queue 1'")
	list.press("j", kb.Enter)
	list.waitFor("location.pathname === '/object' && " + isLive)
	require.Equal(t, "queue", list.eval("document.querySelector('.title .tag').innerText"))
	list.press("j", "j", "j", "j", "j")
	require.Contains(t, list.eval("document.activeElement.innerText"), "mail-2", "the focus moves from the items to the workers")
}

func TestBrowserFiltersByKindWithoutScript(t *testing.T) {
	t.Parallel()
	url, _ := startWithAllKinds(t)
	page := startBrowser(t).openTab(withoutScript())
	page.open(url + "/locks")
	page.click("#kinds [data-kind=queue]")
	page.waitFor("location.search === '?kind=queue' && document.querySelectorAll('#rows tr').length === 1")
	page.click("#rows a")
	page.waitFor("location.pathname === '/object'")
	text := collapseSpace(page.eval("document.body.innerText"))
	require.Contains(t, text, "taken-1")
	require.Contains(t, text, "due at")
	require.Contains(t, text, "UTC")
}

// kindPages returns the paths of the list and of an existing and an absent object of each kind.
func kindPages() []string {
	pages := []string{"/locks"}
	for kind, name := range map[string]string{
		"semaphore": "pool", "election": "main", "mutex": "job", "group": "web", "queue": "mail", "register": "config",
		"counter": "builds", "latch": "ready", "barrier": "frozen", "limiter": "api", "double-barrier": "phase", "once": "pay",
	} {
		pages = append(pages, "/object?backend=etcd&kind="+kind+"&name="+name, "/object?backend=etcd&name=none&kind="+kind)
	}
	return pages
}

// TestBrowserPagesOfAllKinds checks each page in both color schemes, at desktop and phone sizes.
func TestBrowserPagesOfAllKinds(t *testing.T) {
	t.Parallel()
	url, s := startWithAllKinds(t)
	s.emit(t, putPause(51, appOn("adm-3")))
	page := startBrowser(t).openTab()
	for _, path := range kindPages() {
		page.do(chromedp.ResetViewport())
		page.openLive(url + path)
		require.Equal(t, "0", page.eval("String([...document.querySelectorAll('use')].filter((u) => !document.querySelector(u.getAttribute('href'))).length)"),
			"every icon is defined")
		page.requireContrast(path)
		page.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
		page.waitFor("innerWidth === 390")
		page.requireContrast("on a phone, " + path)
		require.Equal(t, "390", page.eval("String(document.documentElement.scrollWidth)"), "%s fits the screen", path)
	}
}

// TestBrowserOverdueTick checks how a job's next tick is displayed when it is overdue and when it is upcoming.
func TestBrowserOverdueTick(t *testing.T) {
	t.Parallel()
	url, s := startWithAllKinds(t)
	s.emit(t, putMember(driver.SpaceLock, "nightly", "n1", 90, recipes.KindJob, "", appOn("ctl-1")),
		putValue(driver.SpaceJob, "nightly", 91, `{"schedule":"CRON_TZ=UTC 0 3 * * *","settled":"2020-03-01T03:00:00Z"}`, appOn("ctl-1")))
	page := startBrowser(t).openTab()
	for _, path := range []string{"/locks?q=nightly", "/object?backend=etcd&kind=job&name=nightly"} {
		page.openLive(url + path)
		const tick = "document.querySelector('time[data-soon]')"
		page.waitFor("/^overdue by \\d+d/.test(" + tick + ".innerText)")
		page.eval("String(" + tick + ".dataset.until = Date.now() + 7e6)")
		page.waitFor("/in 1h/.test(" + tick + ".innerText)")
	}
}
