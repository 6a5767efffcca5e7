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
	chosenKind = "document.querySelector('#kinds [aria-current=true]').innerText.replace(/\\s+/g, ' ')"
	focusKind  = "document.activeElement.closest('#kinds') ? document.activeElement.dataset.kind : 'elsewhere'"
	shownNames = "[...document.querySelectorAll('#rows tr')].map((tr) => tr.dataset.name).join()"
)

// shows waits until the list shows exactly the given comma-separated names, in order.
func (b *tab) shows(names string) {
	b.t.Helper()
	b.until(shownNames + " === '" + names + "'")
}

func TestBrowserFiltersByKind(t *testing.T) {
	t.Parallel()
	url, s := varied(t)
	list := startBrowser(t).openTab()
	list.openLive(url)
	list.until(chosenKind + " === 'All 13'")

	// Select a kind with the keyboard.
	list.keys("t")
	require.Empty(t, list.eval(focusKind))
	list.keys(kb.ArrowRight, kb.Enter)
	require.Equal(t, "lock", list.eval(focusKind))
	list.shows("boss,job,main,pool")
	list.until(chosenKind + " === 'locks 4'")
	list.until("document.querySelector('#count').innerText === '4 of 13 objects'")
	require.Equal(t, "?kind=lock", list.eval("location.search"))
	list.keys(kb.ArrowRight, kb.ArrowRight, kb.ArrowLeft, kb.Enter)
	list.shows("job")
	list.keys("j")
	require.Equal(t, "job", list.eval("document.activeElement.closest('tr').dataset.name"))
	list.keys(kb.Escape)
	list.until(chosenKind + " === 'All 13'")
	require.Empty(t, list.eval("location.search"))

	// The focus stays on the kind links after a search and during updates.
	list.keys("/", "w", "e", "b", kb.Escape, kb.Escape, "t", kb.ArrowRight, kb.Enter)
	s.say(t, partOf(driver.SpaceLock, "new", "n1", 80, recipes.KindMutex, "", app("app-9")))
	list.until("document.querySelector('#rows [data-name=new]')")
	require.Equal(t, "lock", list.eval(focusKind))
	list.until(chosenKind + " === 'locks 5'")
	s.say(t, partOf(driver.SpaceGroup, "other", "n2", 81, recipes.KindGroup, "", app("web-9")))
	list.until("document.querySelector('#kinds [data-kind=group]').innerText.includes('2')")
	list.shows("boss,job,main,new,pool")

	// The filter can be cleared after the last object of its kind is gone.
	list.eval("document.querySelector('#kinds [data-kind=barrier]').click(), ''")
	list.shows("frozen")
	s.say(t, removed(storedOf(driver.SpaceBarrier, "frozen", 33, "{}", app(""))))
	list.until("document.querySelector('#nomatch').checkVisibility()")
	list.until(chosenKind + " === 'barrier 0'")
	list.click("#clear")
	list.until(chosenKind + " === 'All 14'")

	// Kinds that do not fit go into a menu, which stays open during updates.
	list.eval("document.querySelector('#more-kinds summary').focus(), ''")
	list.keys(kb.Enter)
	s.say(t, partOf(driver.SpaceGroup, "third", "n3", 82, recipes.KindGroup, "", app("web-9")))
	list.until(chosenKind + " === 'All 15'")
	list.isReadable("the menu of kinds")
	list.keys(kb.ArrowDown, kb.Enter)
	list.shows("ready")
	list.until(chosenKind + " === 'latch 1' && document.querySelector('.chips [data-kind=latch]') && !document.querySelector('.menu[open]')")
	require.Equal(t, "1", list.eval("String(new Set([...document.querySelectorAll('.chips a')].map((a) => a.offsetTop)).size)"), "the links fit on one line")

	list.openLive(url + "/?kind=queue")
	list.shows("mail")
	list.until(chosenKind + " === 'queue 1'")
	list.keys("j", kb.Enter)
	list.until("location.pathname === '/object' && " + isLive)
	require.Equal(t, "queue", list.eval("document.querySelector('.title .tag').innerText"))
	list.keys("j", "j", "j", "j", "j")
	require.Equal(t, "t1", list.eval("document.activeElement.dataset.key"), "the focus moves from the items to the workers")
}

func TestBrowserFiltersByKindWithoutScript(t *testing.T) {
	t.Parallel()
	url, _ := varied(t)
	page := startBrowser(t).openTab(withoutScript())
	page.open(url)
	page.click("#kinds [data-kind=queue]")
	page.until("location.search === '?kind=queue' && document.querySelectorAll('#rows tr').length === 1")
	page.click("#rows a")
	page.until("location.pathname === '/object'")
	text := words(page.eval("document.body.innerText"))
	require.Contains(t, text, "taken-1")
	require.Contains(t, text, "due in")
	require.Contains(t, text, "UTC")
}

// kindPages returns the paths of the list and of an existing and an absent object of each kind.
func kindPages() []string {
	pages := []string{"/"}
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
	url, s := varied(t)
	s.say(t, pauseOf(51, app("adm-3")))
	page := startBrowser(t).openTab()
	for _, path := range kindPages() {
		page.do(chromedp.ResetViewport())
		page.openLive(url + path)
		require.Equal(t, "0", page.eval("String([...document.querySelectorAll('use')].filter((u) => !document.querySelector(u.getAttribute('href'))).length)"),
			"every icon is defined")
		page.isReadable(path)
		page.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
		page.until("innerWidth === 390")
		page.isReadable("on a phone, " + path)
		require.Equal(t, "390", page.eval("String(document.documentElement.scrollWidth)"), "%s fits the screen", path)
	}
}

// TestBrowserOverdueTick checks how a job's next tick is displayed when it is overdue and when it is upcoming.
func TestBrowserOverdueTick(t *testing.T) {
	t.Parallel()
	url, s := varied(t)
	s.say(t, partOf(driver.SpaceLock, "nightly", "n1", 90, recipes.KindJob, "", app("ctl-1")),
		storedOf(driver.SpaceJob, "nightly", 91, `{"schedule":"CRON_TZ=UTC 0 3 * * *","settled":"2020-03-01T03:00:00Z"}`, app("ctl-1")))
	page := startBrowser(t).openTab()
	for _, path := range []string{"/?q=nightly", "/object?backend=etcd&kind=job&name=nightly"} {
		page.openLive(url + path)
		const tick = "document.querySelector('time[data-soon]')"
		page.until("/^overdue by \\d+d/.test(" + tick + ".innerText)")
		page.eval("String(" + tick + ".dataset.until = Date.now() + 7e6)")
		page.until("/in 1h/.test(" + tick + ".innerText)")
	}
}
