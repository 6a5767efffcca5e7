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
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk"
)

// onEtcd starts an etcd and runs a console on it, without serving the console. url is the backend's URL.
func onEtcd(t *testing.T, rules ...problems.Rule) (c *Console, server *etcdtest.Server, url string) {
	t.Helper()
	server = etcdtest.Start(t)
	url = "etcd://" + server.Addr()
	c = must(New([]Backend{{Name: "etcd", Client: dialEtcd(t, url, nil)}}, &Options{Rules: rules}))
	runConsole(t, c)
	awaitLive(t, c)
	return c, server, url
}

const daily = "etcd/lock/jobs%2Fdaily"

func TestBrowserFollowsALock(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	c, _, url := onEtcd(t)
	d := newDoor(t, c)
	list, lock := browser.openTab(), browser.openTab()
	list.open(d.url())
	lock.open(d.url() + "/lock?backend=etcd&name=jobs/daily")
	list.until(isLive)
	list.until(isEmpty)
	lock.until(isLive)
	lock.until("document.body.innerText.includes('This console has not seen any lock with this name')")

	first := contend(t, url, "jobs/daily", "first")
	list.until(row(daily))
	require.Contains(t, words(list.eval(row(daily)+".innerText")), "worker first")
	list.until("document.querySelector('#count').innerText === '1 object'")
	lock.until("document.querySelectorAll('.queue tbody tr').length === 1")

	second := contend(t, url+"?ttl=2s", "jobs/daily", "second")
	list.until(row(daily) + ".dataset.depth === '1'")
	lock.until("document.querySelectorAll('.queue tbody tr').length === 2")
	const queue = "[...document.querySelectorAll('.queue tbody tr')].map((tr) => tr.querySelector('.state').innerText + ' ' + tr.querySelector('.tag').innerText).join()"
	require.Equal(t, "holder first,waiting second", words(lock.eval(queue)))

	first.release(t)
	list.until(row(daily) + ".dataset.depth === '0' && " + row(daily) + ".innerText.includes('second')")
	lock.until("document.querySelectorAll('.queue tbody tr').length === 1")
	require.Equal(t, "holder second", words(lock.eval(queue)))
	lock.until("document.querySelector('.record').innerText.includes('Mean')")

	third := contend(t, url, "jobs/daily", "third")
	list.until(row(daily) + ".dataset.depth === '1'")
	second.kill() // its session expires
	list.until(row(daily) + ".dataset.depth === '0' && " + row(daily) + ".innerText.includes('third')")

	// The page updates durations without the server.
	age := list.eval(row(daily) + ".querySelector('time').innerText")
	list.until(row(daily) + ".querySelector('time').innerText !== '" + age + "'")

	third.release(t)
	list.until("!" + row(daily))
	list.until(isEmpty)
	lock.until("document.body.innerText.includes('This lock is not held')")
}

func TestBrowserReconnects(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	c, _, url := onEtcd(t)
	d := newDoor(t, c)
	list := browser.openTab()
	list.openLive(d.url())
	first := contend(t, url, "jobs/daily", "first")
	list.until(row(daily))

	reconnecting := list.expect("document.querySelector('#link-word').innerText === 'reconnecting'")
	d.shut()
	reconnecting()
	list.until("document.querySelector('#link-word').innerText === 'stale' && /last update \\d+ s ago/.test(document.querySelector('#link-since').innerText)")
	list.until("document.title.includes('stale')")
	require.Contains(t, list.eval(row(daily)+".innerText"), "first", "the last known state is still shown")
	first.release(t)
	contend(t, url, "jobs/nightly", "second")
	eventually(t, "the console should see the change", func() bool {
		u := c.pages.Since(ui.View{}, 0)
		return len(u.Rows) == 1 && u.Rows[0].Object.Name == "jobs/nightly"
	})
	d.open(c)
	list.until(isLive)
	list.until("!" + row(daily) + " && " + row("etcd/lock/jobs%2Fnightly"))
	require.NotContains(t, list.eval("document.title"), "stale")

	// A different console process has unrelated revisions.
	d.shut()
	list.until("document.querySelector('#link-word').innerText !== 'live'")
	next := must(New([]Backend{{Name: "etcd", Client: dialEtcd(t, url+"/other", nil)}}, nil))
	runConsole(t, next)
	d.open(next)
	list.until(isLive)
	list.until("document.querySelectorAll('#rows tr').length === 0")
}

func TestBrowserShowsThatABackendIsLost(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	c, server, url := onEtcd(t)
	d := newDoor(t, c)
	list, lock := browser.openTab(), browser.openTab()
	list.open(d.url())
	lock.open(d.url() + "/lock?backend=etcd&name=jobs/daily")
	contend(t, url+"?ttl=60s", "jobs/daily", "first") // the entry must outlive the outage
	list.until(row(daily))

	server.Stop()
	for _, page := range []*tab{list, lock} {
		page.until("/etcd is unreachable/.test(document.querySelector('#alerts').innerText)")
		page.until("document.querySelector('main').innerText.includes('stale')")
	}
	list.until(isLive) // the page is still connected to the console
	server.Start(t)
	for _, page := range []*tab{list, lock} {
		page.until("document.querySelector('#alerts').innerText.trim() === ''")
		page.until("!document.querySelector('main').innerText.includes('stale')")
	}
}

func TestBrowserShowsBothEngines(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	urls := map[string]string{"etcd": "etcd://" + etcdtest.Start(t).Addr(), "zk": "zk://" + zkserver.Start(t, 1).Addrs()[0]}
	ctx, cancel := context.WithTimeout(context.Background(), pagePatience)
	defer cancel()
	etcdClient := dialEtcd(t, urls["etcd"], nil)
	onZK, err := zk.Dial(ctx, urls["zk"], nil)
	require.NoError(t, err)
	t.Cleanup(func() { onZK.Close() })
	c := must(New([]Backend{{Name: "etcd", Client: etcdClient}, {Name: "zk", Client: onZK}}, nil))
	list := browser.openTab()
	url := serve(t, c)
	list.openLive(url)
	list.until("document.querySelectorAll('#backends li[data-state=live]').length === 2")

	for name, client := range map[string]*recipes.Client{"etcd": etcdClient, "zk": onZK} {
		mutex := must(client.Mutex("jobs/daily", nil))
		held := row(name + "/lock/jobs%2Fdaily")
		require.NoError(t, mutex.Do(ctx, func(_ context.Context, hold *recipes.Hold) error {
			list.until(held)
			_, page := get(t, url+"/object?kind=mutex&name=jobs/daily&backend="+name)
			require.Contains(t, page, strconv.FormatUint(hold.Token(), 10), "the page shows the holder's fencing token")
			require.Regexp(t, "^"+name, list.eval(held+".querySelector('.c-backend').innerText"))
			return nil
		}))
	}
	list.until(isEmpty)
}

func TestBrowserNoticesSilence(t *testing.T) {
	t.Parallel()
	s := newScript("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: client(t, s)}}, nil))
	c.stream.Timing.Heartbeat, c.stream.Timing.Pong = time.Hour, time.Hour
	url := serve(t, c)
	list := startBrowser(t).openTab()
	list.openLive(url)
	list.expect("document.querySelector('#link-word').innerText !== 'live'")()
	list.until(isLive)
}

func TestBrowserKeyboard(t *testing.T) {
	t.Parallel()
	_, url, s := furnished(t)
	list := startBrowser(t).openTab()
	list.openLive(url)
	const focus = "document.activeElement.closest('tr')?.dataset.name || document.activeElement.id"

	list.keys("j")
	require.Equal(t, "billing/charge", list.eval(focus))
	list.keys("j", kb.ArrowDown, "k")
	require.Equal(t, "deploy/prod", list.eval(focus))
	list.keys("k", kb.ArrowUp, "k")
	require.Equal(t, "billing/charge", list.eval(focus), "the focus stops at the first row")

	// The row keeps the focus when it changes, even if the lock is released.
	s.say(t, put("billing/charge", "9", 99, program("next")))
	list.until(row("etcd/lock/billing%2Fcharge") + ".dataset.depth === '1'")
	require.Equal(t, "billing/charge", list.eval(focus))
	s.say(t, gone("billing/charge", "3"), gone("billing/charge", "9"))
	list.until(row("etcd/lock/billing%2Fcharge") + ".querySelector('.what').innerText === 'free'")
	require.Equal(t, "billing/charge", list.eval(focus))

	list.keys("/")
	require.Equal(t, "q", list.eval(focus))
	list.keys("W", "e", "b", "-", "2")
	require.Equal(t, "Web-2", list.eval("document.activeElement.value"))
	list.shows("jobs/daily")
	list.until("document.querySelector('#count').innerText === '1 of 3 objects'")
	require.Contains(t, list.eval("location.search"), "q=Web-2")
	list.keys("x")
	list.until("document.querySelector('#nomatch').checkVisibility()")
	list.keys(kb.Escape)
	list.shows("deploy/prod,jobs/daily,legacy")
	require.Empty(t, list.eval("location.search"))

	list.eval("document.querySelector('a[data-sort=queue]').focus(), ''")
	list.keys(kb.Enter)
	list.shows("jobs/daily,deploy/prod,legacy")
	list.keys(kb.Enter)
	list.shows("deploy/prod,legacy,jobs/daily")
	require.Equal(t, "ascending", list.eval("document.querySelector('th.c-queue').ariaSort"))
	require.Contains(t, list.eval("location.search"), "sort=-queue")

	list.keys("/", kb.Enter)
	require.Equal(t, "deploy/prod", list.eval(focus))
	list.keys("j", "j", kb.Enter)
	list.until("location.pathname === '/object' && document.querySelector('h1').innerText === 'jobs/daily'")
	list.until(isLive)
	list.keys("j", "j")
	require.Equal(t, "2", list.eval("document.activeElement.dataset.key"))
	list.keys("u")
	list.until("location.pathname === '/' && " + isLive)
	require.Equal(t, "?sort=-queue", list.eval("location.search"), "the sort order is restored")
	require.Equal(t, "jobs/daily", list.eval(focus))

	list.openLive(url)
	list.keys(kb.Tab)
	require.Equal(t, "skip", list.eval("document.activeElement.className"))

	list.eval("document.querySelector('#clusters summary').focus(), ''")
	list.keys(kb.Enter)
	list.isReadable("the menu of clusters")
	list.keys(kb.Escape, "/", "d", "a")
	list.shows("jobs/daily")
	list.eval("document.querySelector('#clusters summary').focus(), ''")
	list.keys(kb.Enter, kb.ArrowDown, kb.ArrowDown, kb.ArrowDown, kb.Enter)
	list.until("location.search === '?q=da&cluster=zookeeper-2' && " + isLive)
	list.until("document.querySelector('#count').innerText === '0 of 2 objects'")
	list.keys(kb.Escape)
	list.shows("deploy/prod,legacy")
}

// TestBrowserRests checks that a changed row is highlighted without an animation, which would repaint a busy
// page continuously.
func TestBrowserRests(t *testing.T) {
	t.Parallel()
	_, url, s := furnished(t)
	list := startBrowser(t).openTab()
	list.openLive(url)
	lit := row("etcd/lock/billing%2Fcharge") + ".matches('.changed, .fresh')"
	litAndStill := list.expect(lit + " && document.getAnimations().length === 0")
	s.say(t, put("billing/charge", "9", 99, program("next")))
	litAndStill()
	list.until("!" + lit)
}
