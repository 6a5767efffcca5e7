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

// shows waits until the list has these objects, in this order.
func (b *tab) shows(names string) {
	b.t.Helper()
	b.until(shownNames + " === '" + names + "'")
}

func TestBrowserFiltersByKind(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	url, s := varied(t)
	list := openTab(browser, t)
	list.open(url)
	list.until(isLive)
	list.until(chosenKind + " === 'All 13'")

	// By the keyboard alone.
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

	// Together with words, and while things change. The focus stays on the links.
	list.keys("/", "w", "e", "b", kb.Escape, kb.Escape, "t", kb.ArrowRight, kb.Enter)
	s.say(t, partOf(driver.SpaceLock, "new", "n1", 80, recipes.KindMutex, "", app("app-9")))
	list.until("document.querySelector('#rows [data-name=new]')")
	require.Equal(t, "lock", list.eval(focusKind))
	list.until(chosenKind + " === 'locks 5'")
	s.say(t, partOf(driver.SpaceGroup, "other", "n2", 81, recipes.KindGroup, "", app("web-9")))
	list.until("document.querySelector('#kinds [data-kind=group]').innerText.includes('2')")
	list.shows("boss,job,main,new,pool")

	// A kind of which nothing is left can be chosen off.
	list.eval("document.querySelector('#kinds [data-kind=barrier]').click(), ''")
	list.shows("frozen")
	s.say(t, removed(storedOf(driver.SpaceBarrier, "frozen", 33, "{}", app(""))))
	list.until("document.querySelector('#nomatch').checkVisibility()")
	list.until(chosenKind + " === 'barrier 0'")
	list.click("#clear")
	list.until(chosenKind + " === 'All 14'")

	// Those that have no room are in a menu, which stays open while things change.
	list.eval("document.querySelector('#more-kinds summary').focus(), ''")
	list.keys(kb.Enter)
	s.say(t, partOf(driver.SpaceGroup, "third", "n3", 82, recipes.KindGroup, "", app("web-9")))
	list.until(chosenKind + " === 'All 15'")
	list.isReadable("the menu of kinds")
	list.keys(kb.ArrowDown, kb.Enter)
	list.shows("ready")
	list.until(chosenKind + " === 'latch 1' && document.querySelector('.chips [data-kind=latch]') && !document.querySelector('.menu[open]')")
	require.Equal(t, "1", list.eval("String(new Set([...document.querySelectorAll('.chips a')].map((a) => a.offsetTop)).size)"), "it is one row")

	list.open(url + "/?kind=queue")
	list.until(isLive)
	list.shows("mail")
	list.until(chosenKind + " === 'queue 1'")
	list.keys("j", kb.Enter)
	list.until("location.pathname === '/object' && " + isLive)
	require.Equal(t, "queue", list.eval("document.querySelector('.title .tag').innerText"))
	list.keys("j", "j", "j", "j", "j")
	require.Equal(t, "t1", list.eval("document.activeElement.dataset.key"), "from the items on to the workers")
}

func TestBrowserFiltersByKindWithoutScript(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	url, _ := varied(t)
	page := openTab(browser, t, withoutScript())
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

// kindPages are the pages of an object of each kind.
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

// TestBrowserPagesOfAllKinds looks at each page in both color schemes, on a desk and on a phone.
func TestBrowserPagesOfAllKinds(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	url, s := varied(t)
	s.say(t, pauseOf(51, app("adm-3")))
	page := openTab(browser, t)
	for _, path := range kindPages() {
		page.do(chromedp.ResetViewport())
		page.open(url + path)
		page.until(isLive)
		require.Equal(t, "0", page.eval("String([...document.querySelectorAll('use')].filter((u) => !document.querySelector(u.getAttribute('href'))).length)"),
			"every shape is there")
		page.isReadable(path)
		page.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
		page.until("innerWidth === 390")
		page.isReadable("on a phone, " + path)
		require.Equal(t, "390", page.eval("String(document.documentElement.scrollWidth)"), "%s is as wide as the screen", path)
	}
}

// TestBrowserOverdueTick shows a job whose next run is long overdue, and what it says
// of one to come.
func TestBrowserOverdueTick(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	url, s := varied(t)
	s.say(t, partOf(driver.SpaceLock, "nightly", "n1", 90, recipes.KindJob, "", app("ctl-1")),
		storedOf(driver.SpaceJob, "nightly", 91, `{"schedule":"CRON_TZ=UTC 0 3 * * *","settled":"2020-03-01T03:00:00Z"}`, app("ctl-1")))
	page := openTab(browser, t)
	for _, path := range []string{"/?q=nightly", "/object?backend=etcd&kind=job&name=nightly"} {
		page.open(url + path)
		page.until(isLive)
		const tick = "document.querySelector('time[data-soon]')"
		page.until("/^overdue by \\d+d/.test(" + tick + ".innerText)")
		page.eval("String(" + tick + ".dataset.until = Date.now() + 7e6)")
		page.until("/in 1h/.test(" + tick + ".innerText)")
	}
}
