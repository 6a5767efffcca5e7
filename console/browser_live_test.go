package console

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk"
)

// runOnEtcd starts an etcd and runs a console on it, without serving the console. url is the backend's URL.
func runOnEtcd(t *testing.T, rules ...problems.Rule) (c *Console, server *etcdtest.Server, url string) {
	t.Helper()
	server = etcdtest.Start(t)
	url = "etcd://" + server.Addr()
	c = must(New([]Backend{{Name: "etcd", Client: dialEtcd(t, url, nil)}}, &Options{Rules: rules}))
	runConsole(t, c)
	awaitLive(t, c)
	return c, server, url
}

const dailyKey = "etcd/lock/jobs%2Fdaily"

func TestBrowserFollowsALock(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	browser := startBrowser(t)
	c, _, url := runOnEtcd(t)
	web := newRestartableServer(t, c)
	list, lock := browser.openTab(), browser.openTab()
	list.open(web.url() + "/locks")
	lock.open(web.url() + "/lock?backend=etcd&name=jobs/daily")
	list.waitFor(isLive)
	list.waitFor(isEmpty)
	lock.waitFor(isLive)
	lock.waitFor("document.body.innerText.includes('This console has not seen any lock with this name')")

	first := startContender(t, url, "jobs/daily", "first")
	list.waitFor(rowElement(dailyKey))
	require.Contains(t, collapseSpace(list.eval(rowElement(dailyKey)+".innerText")), "worker first")
	list.waitFor("document.querySelector('#count').innerText === '1 object'")
	lock.waitFor("document.querySelectorAll('.queue tbody tr').length === 1")

	second := startContender(t, url+"?ttl=2s", "jobs/daily", "second")
	list.waitFor(rowElement(dailyKey) + ".dataset.depth === '1'")
	lock.waitFor("document.querySelectorAll('.queue tbody tr').length === 2")
	const queue = "[...document.querySelectorAll('.queue tbody tr')].map((tr) => tr.querySelector('.state').innerText + ' ' + tr.querySelector('.tag').innerText).join()"
	require.Equal(t, "holder first,waiting second", collapseSpace(lock.eval(queue)))

	first.release(t)
	list.waitFor(rowElement(dailyKey) + ".dataset.depth === '0' && " + rowElement(dailyKey) + ".innerText.includes('second')")
	lock.waitFor("document.querySelectorAll('.queue tbody tr').length === 1")
	require.Equal(t, "holder second", collapseSpace(lock.eval(queue)))
	lock.waitFor("document.querySelector('.record').innerText.includes('Mean')")

	third := startContender(t, url, "jobs/daily", "third")
	list.waitFor(rowElement(dailyKey) + ".dataset.depth === '1'")
	second.kill() // its session expires
	list.waitFor(rowElement(dailyKey) + ".dataset.depth === '0' && " + rowElement(dailyKey) + ".innerText.includes('third')")

	// The page updates durations without the server.
	age := list.eval(rowElement(dailyKey) + ".querySelector('time').innerText")
	list.waitFor(rowElement(dailyKey) + ".querySelector('time').innerText !== '" + age + "'")

	third.release(t)
	list.waitFor("!" + rowElement(dailyKey))
	list.waitFor(isEmpty)
	lock.waitFor("document.body.innerText.includes('This lock is not held')")
}

func TestBrowserReconnects(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	c, _, url := runOnEtcd(t)
	web := newRestartableServer(t, c)
	list := browser.openTab()
	list.openLive(web.url() + "/locks")
	first := startContender(t, url, "jobs/daily", "first")
	list.waitFor(rowElement(dailyKey))

	reconnecting := list.expect("document.querySelector('#link-word').innerText === 'reconnecting'")
	web.stop()
	reconnecting()
	list.waitFor("document.querySelector('#link-word').innerText === 'stale' && /last update \\d+ s ago/.test(document.querySelector('#link-since').innerText)")
	list.waitFor("document.title.includes('stale')")
	require.Contains(t, list.eval(rowElement(dailyKey)+".innerText"), "first", "the last known state is still shown")
	first.release(t)
	startContender(t, url, "jobs/nightly", "second")
	eventually(t, "the console should see the change", func() bool {
		u := c.pages.Since(ui.View{}, 0)
		return len(u.Rows) == 1 && u.Rows[0].Object.Name == "jobs/nightly"
	})
	web.start(c)
	list.waitFor(isLive)
	list.waitFor("!" + rowElement(dailyKey) + " && " + rowElement("etcd/lock/jobs%2Fnightly"))
	require.NotContains(t, list.eval("document.title"), "stale")

	// A different console process has unrelated revisions.
	web.stop()
	list.waitFor("document.querySelector('#link-word').innerText !== 'live'")
	next := must(New([]Backend{{Name: "etcd", Client: dialEtcd(t, url+"/other", nil)}}, nil))
	runConsole(t, next)
	web.start(next)
	list.waitFor(isLive)
	list.waitFor("document.querySelectorAll('#rows tr').length === 0")
}

func TestBrowserShowsUnreachableBackend(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	c, server, url := runOnEtcd(t)
	web := newRestartableServer(t, c)
	list, lock := browser.openTab(), browser.openTab()
	list.open(web.url() + "/locks")
	lock.open(web.url() + "/lock?backend=etcd&name=jobs/daily")
	startContender(t, url, "jobs/daily", "first")
	list.waitFor(rowElement(dailyKey))

	server.Stop()
	for _, page := range []*tab{list, lock} {
		page.waitFor("/etcd is unreachable/.test(document.querySelector('#alerts').innerText)")
		page.waitFor("document.querySelector('main').innerText.includes('stale')")
	}
	list.waitFor(isLive) // the page is still connected to the console
	server.Start(t)
	for _, page := range []*tab{list, lock} {
		page.waitFor("document.querySelector('#alerts').innerText.trim() === ''")
		page.waitFor("!document.querySelector('main').innerText.includes('stale')")
	}
}

func TestBrowserShowsEtcdAndZooKeeper(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	urls := map[string]string{"etcd": "etcd://" + etcdtest.Start(t).Addr(), "zk": "zk://" + zkserver.Start(t, 1).Addrs()[0]}
	ctx, cancel := context.WithTimeout(context.Background(), browserTimeout)
	defer cancel()
	etcdClient := dialEtcd(t, urls["etcd"], nil)
	onZK, err := zk.Dial(ctx, urls["zk"], &zk.Options{TTL: quiet.TTL})
	require.NoError(t, err)
	t.Cleanup(func() { onZK.Close() })
	c := must(New([]Backend{{Name: "etcd", Client: etcdClient}, {Name: "zk", Client: onZK}}, nil))
	list := browser.openTab()
	url := serve(t, c)
	list.openLive(url + "/locks")
	list.waitFor("document.querySelector('#link-word').innerText === 'live'")

	for name, client := range map[string]*recipes.Client{"etcd": etcdClient, "zk": onZK} {
		mutex := must(client.Mutex("jobs/daily", nil))
		held := rowElement(name + "/lock/jobs%2Fdaily")
		require.NoError(t, mutex.Do(ctx, func(_ context.Context, hold *recipes.Hold) error {
			list.waitFor(held)
			_, page := get(t, url+"/object?kind=mutex&name=jobs/daily&backend="+name)
			require.Contains(t, page, strconv.FormatUint(hold.Token(), 10), "the page shows the holder's fencing token")
			require.Regexp(t, "^"+name, list.eval(held+".querySelector('.c-backend').innerText"))
			return nil
		}))
	}
	list.waitFor(isEmpty)
}

func TestBrowserReconnectsWithoutHeartbeats(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: newWatchClient(t, s)}}, nil))
	c.stream.Timing.Heartbeat, c.stream.Timing.Pong = time.Hour, time.Hour
	url := serve(t, c)
	list := startBrowser(t).openTab()
	list.openLive(url + "/locks")
	list.expect("!(" + isLive + ")")()
	list.waitFor(isLive)
}

func TestBrowserKeyboard(t *testing.T) {
	t.Parallel()
	_, url, s := startWithLocks(t)
	list := startBrowser(t).openTab()
	list.openLive(url + "/locks")
	const focus = "document.activeElement.closest('tr')?.dataset.name || document.activeElement.id"

	list.press("j")
	require.Equal(t, "billing/charge", list.eval(focus))
	list.press("j", kb.ArrowDown, "k")
	require.Equal(t, "deploy/prod", list.eval(focus))
	list.press("k", kb.ArrowUp, "k")
	require.Equal(t, "billing/charge", list.eval(focus), "the focus stops at the first row")

	// The row keeps the focus when it changes, even if the lock is released.
	s.emit(t, putEntry("billing/charge", "9", 99, program("next")))
	list.waitFor(rowElement("etcd/lock/billing%2Fcharge") + ".dataset.depth === '1'")
	require.Equal(t, "billing/charge", list.eval(focus))
	s.emit(t, deleteEntry("billing/charge", "3"), deleteEntry("billing/charge", "9"))
	list.waitFor(rowElement("etcd/lock/billing%2Fcharge") + ".querySelector('.what').innerText === 'free'")
	require.Equal(t, "billing/charge", list.eval(focus))

	list.press("/")
	require.Equal(t, "q", list.eval(focus))
	list.press("W", "e", "b", "-", "2")
	require.Equal(t, "Web-2", list.eval("document.activeElement.value"))
	list.waitForRows("jobs/daily")
	list.waitFor("document.querySelector('#count').innerText === '1 of 3 objects'")
	require.Contains(t, list.eval("location.search"), "q=Web-2")
	list.press("x")
	list.waitFor("document.querySelector('#nomatch').checkVisibility()")
	list.press(kb.Escape)
	list.waitForRows("deploy/prod,jobs/daily,legacy")
	require.Empty(t, list.eval("location.search"))

	list.eval("document.querySelector('a[data-sort=queue]').focus(), ''")
	list.press(kb.Enter)
	list.waitForRows("jobs/daily,deploy/prod,legacy")
	list.press(kb.Enter)
	list.waitForRows("deploy/prod,legacy,jobs/daily")
	require.Equal(t, "ascending", list.eval("document.querySelector('th.c-queue').ariaSort"))
	require.Contains(t, list.eval("location.search"), "sort=-queue")

	list.press("/", kb.Enter)
	require.Equal(t, "deploy/prod", list.eval(focus))
	list.press("j", "j", kb.Enter)
	list.waitFor("location.pathname === '/object' && document.querySelector('h1').innerText === 'jobs/daily'")
	list.waitFor(isLive)
	list.press("j", "j")
	require.Equal(t, "2", list.eval("document.activeElement.dataset.key"))
	list.press("u")
	list.waitFor("location.pathname === '/locks' && " + isLive)
	require.Equal(t, "?sort=-queue", list.eval("location.search"), "the sort order is restored")
	require.Equal(t, "jobs/daily", list.eval(focus))

	list.openLive(url + "/locks")
	list.press(kb.Tab)
	require.Equal(t, "skip", list.eval("document.activeElement.className"))

	list.eval("document.querySelector('#clusters summary').focus(), ''")
	list.press(kb.Enter)
	list.requireContrast("the menu of clusters")
	list.press(kb.Escape, "/", "d", "a")
	list.waitForRows("jobs/daily")
	list.eval("document.querySelector('#clusters summary').focus(), ''")
	list.press(kb.Enter, kb.ArrowDown, kb.ArrowDown, kb.ArrowDown, kb.Enter)
	list.waitFor("location.search === '?q=da&cluster=zookeeper-2' && " + isLive)
	list.waitFor("document.querySelector('#count').innerText === '0 of 2 objects'")
	list.press(kb.Escape)
	list.waitForRows("deploy/prod,legacy")
}

// TestBrowserHighlightsWithoutAnimation checks that a changed row is highlighted without an animation, which would
// repaint a busy page continuously.
func TestBrowserHighlightsWithoutAnimation(t *testing.T) {
	t.Parallel()
	_, url, s := startWithLocks(t)
	list := startBrowser(t).openTab()
	list.openLive(url + "/locks")
	highlighted := rowElement("etcd/lock/billing%2Fcharge") + ".matches('.changed, .fresh')"
	waitForStaticHighlight := list.expect(highlighted + " && !document.getAnimations().some((a) => a.timeline === document.timeline)")
	s.emit(t, putEntry("billing/charge", "9", 99, program("next")))
	waitForStaticHighlight()
	list.waitFor("!" + highlighted)
}
