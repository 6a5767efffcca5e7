package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	neturl "net/url"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The documented row limits of the list and of an object's tables.
const maxListed, maxQueue = 100, 200

// startWithLocks starts a console with a few locks on two backends, and returns the first backend's store.
func startWithLocks(t *testing.T) (*Console, string, *fakeStore) {
	a, b := newFakeStore("etcd"), newFakeStore("zookeeper")
	c, url := startConsole(t, &Options{Title: "Locks of <us>", Version: "v9", ShowValues: true}, a, b)
	a.load(t,
		putEntry("jobs/daily", "1", 10, recipes.Owner{Program: "report", Host: "web-1", PID: 11, User: "ann", Label: "nightly"}),
		putEntry("jobs/daily", "2", 11, recipes.Owner{Program: "report", Host: "web-2", PID: 12}),
		putEntry("billing/charge", "3", 12, recipes.Owner{Program: "charger", Host: "worker-7"}))
	old := putEntry("deploy/prod", "4", 1<<40, recipes.Owner{Program: "deployer", Host: "ci-4"})
	old.Entry.Value = []byte(strings.Replace(string(old.Entry.Value), `"since":"2`, `"since":"1`, 1))
	b.load(t, old,
		driver.Event{Type: driver.Put, Entry: driver.Entry{
			Queue: driver.Queue{Space: driver.SpaceLock, Name: "legacy"}, ID: "5", Revision: 3,
			Value: []byte("10.0.0.9"), Created: time.Now(),
		}})
	awaitLive(t, c)
	return c, url, a
}

// listedNames returns the names of the objects in a list page, in order.
func listedNames(page string) []string {
	var all []string
	for _, m := range regexp.MustCompile(`<tr[^>]* data-name="([^"]*)"`).FindAllStringSubmatch(page, -1) {
		all = append(all, m[1])
	}
	return all
}

func TestListPage(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithLocks(t)
	response, page := get(t, url+"/locks")
	require.Equal(t, http.StatusOK, response.code)
	require.Equal(t, []string{"billing/charge", "deploy/prod", "jobs/daily", "legacy"}, listedNames(page))
	for _, want := range []string{
		"Locks · Locks of &lt;us&gt;</title>", "lockctl v9", "read-only", "<noscript>", "Reload the page",
		`href="/object?backend=etcd&amp;kind=mutex&amp;name=jobs/daily"`, "report", "nightly", "ann", "web-1", "another program", "10.0.0.9",
		`data-depth="1"`, ">4 objects<", `aria-sort="ascending"`,
	} {
		require.Contains(t, page, want)
	}
}

func TestListPageFiltersWithoutScript(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithLocks(t)
	for query, want := range map[string][]string{
		"jobs": {"jobs/daily"}, "WEB-2": {"jobs/daily"}, "zookeeper": {"deploy/prod", "legacy"},
		"ann+nightly": {"jobs/daily"}, "ann+charge": nil, "session-3": {"billing/charge"}, "%20": {"billing/charge", "deploy/prod", "jobs/daily", "legacy"},
	} {
		_, page := get(t, url+"/locks?q="+query)
		require.Equal(t, want, listedNames(page), query)
	}
	_, page := get(t, url+"/locks?q=%22%3E%3Cscript%3E")
	require.NotContains(t, page, `"><script>`)
	require.Contains(t, page, ">0 of 4 objects<")
	require.Regexp(t, `<p class="empty" id="nomatch">`, page)
}

func TestListPageSortsWithoutScript(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithLocks(t)
	for sort, want := range map[string]string{
		"name": "billing/charge deploy/prod jobs/daily legacy", "-name": "legacy jobs/daily deploy/prod billing/charge",
		"backend": "billing/charge jobs/daily deploy/prod legacy",
		"holder":  "legacy billing/charge deploy/prod jobs/daily",
		"queue":   "jobs/daily billing/charge deploy/prod legacy",
		"-queue":  "billing/charge deploy/prod legacy jobs/daily",
		"nothing": "billing/charge deploy/prod jobs/daily legacy",
	} {
		_, page := get(t, url+"/locks?sort="+sort)
		require.Equal(t, want, strings.Join(listedNames(page), " "), sort)
	}
	_, page := get(t, url+"/locks?sort=held&q=o")
	require.Equal(t, "deploy/prod", listedNames(page)[0])
	require.Regexp(t, `class="c-held num" aria-sort="descending"><a class="sort" href="/locks\?q=o&amp;sort=-held"`, page)
	require.Contains(t, page, `<input type="hidden" name="sort" value="held">`)
}

// TestListFiltersByBackend selects each of three backends, one of which was renamed.
func TestListFiltersByBackend(t *testing.T) {
	t.Parallel()
	a, b, z := newFakeStore("etcd"), newFakeStore("etcd"), newFakeStore("zookeeper")
	c, err := New([]Backend{
		{Name: "prod", Former: "etcd 10.0.0.1:2379", Recorded: "etcd://a:2379", Client: newWatchClient(t, a)},
		{Name: "etcd b", Client: newWatchClient(t, b)}, {Name: "zk", Client: newWatchClient(t, z)},
	}, &Options{Record: historyWithHolds(3)})
	require.NoError(t, err)
	url := serve(t, c)
	a.load(t, putEntry("jobs/daily", "1", 10, program("p")), putEntry("jobs/daily", "2", 11, program("q")))
	b.load(t, putEntry("jobs/daily", "1", 10, program("p")), putEntry("jobs/nightly", "1", 12, program("p")))
	z.load(t, putValue(driver.SpaceBarrier, "frozen", 33, "{}", program("p")))
	awaitLive(t, c)

	_, page := get(t, url+"/locks")
	require.Contains(t, page, `<a href="/locks?cluster=etcd+b" data-cluster="etcd b" aria-current="false">`)
	require.Contains(t, page, ">4 objects<")
	for cluster, want := range map[string]string{"prod": "jobs/daily", "etcd+10.0.0.1:2379": "jobs/daily", "etcd+b": "jobs/daily jobs/nightly", "zk": "frozen"} {
		_, page = get(t, url+"/locks?sort=kind&cluster="+cluster)
		require.Equal(t, want, strings.Join(listedNames(page), " "), cluster)
		n := len(listedNames(page))
		require.Contains(t, page, fmt.Sprintf(">%d object", n))
		all, _ := kindLinks(page)
		require.Equal(t, fmt.Sprint(" ", n), all[0])
		require.Contains(t, page, `<a href="/locks?sort=kind" data-cluster="" aria-current="false">`)
		require.Contains(t, page, `class="list single"`)
	}
	_, page = get(t, url+"/overview?backend=prod")
	require.Contains(t, textOf(page), "Locks held 1 Lock waiters 1")
	_, page = get(t, url+"/locks?cluster=prod&q=x")
	require.Contains(t, page, `<input type="hidden" name="cluster" value="prod">`)
	require.Contains(t, page, `href="/locks?cluster=prod&amp;kind=mutex&amp;q=x"`)
	response, page := get(t, url+"/locks?cluster=nope")
	require.Equal(t, http.StatusNotFound, response.code)
	require.Contains(t, page, "Backend “nope” not found.")
	_, page = get(t, url+"/api/objects?cluster=zk")
	require.Contains(t, page, `"backend":"zk","name":"frozen"`)
	require.NotContains(t, page, "jobs/")

	// An object's page accepts the backend's former name, and links back to the filtered list.
	from := http.Header{"Referer": {url + "/locks?cluster=prod&kind=mutex&q=da&sort=held"}}
	_, page = fetch(t, http.MethodGet, url+"/object?backend=etcd+10.0.0.1:2379&kind=mutex&name=jobs/daily", from)
	require.Contains(t, page, `<a href="/locks?cluster=prod&amp;kind=mutex&amp;q=da&amp;sort=held" id="up">`)
	require.Contains(t, page, "<bdi>prod</bdi>")
	require.Contains(t, page, ">holder</span>")
	for _, name := range []string{"prod", "etcd 10.0.0.1:2379", "etcd://a:2379"} {
		past := getJSON[statejson.History](t, url+"/api/history?backend="+neturl.QueryEscape(name), nil)
		require.Len(t, *past.Holds, 3, name)
		require.Equal(t, "prod", (*past.Holds)[0].Backend)
	}
}

// numberedLocks returns the entries of n locks. format produces a name from an index.
func numberedLocks(n int, format string) []driver.Event {
	return generate(n, func(i int) driver.Event { return putEntry(fmt.Sprintf(format, i), "a", uint64(i+1), program("p")) })
}

// startWithManyLocks starts a console with more locks than the list shows at once.
func startWithManyLocks(t *testing.T) (string, *fakeStore) {
	_, url, s := startSynced(t, nil, numberedLocks(310, "lock-%03d")...)
	return url, s
}

func TestListPageIsTruncated(t *testing.T) {
	t.Parallel()
	url, _ := startWithManyLocks(t)
	_, page := get(t, url+"/locks")
	require.Len(t, listedNames(page), maxListed)
	require.Contains(t, page, ">310 objects<")
	require.Contains(t, page, "Showing the first 100 of 310 objects.")
	_, page = get(t, url+findAttr(t, page, `<a href="(/locks\?[^"]*show=all[^"]*)"`))
	require.Len(t, listedNames(page), 310)
	require.NotContains(t, page, "Showing the first")
	_, page = get(t, url+"/locks?q=lock-305")
	require.Equal(t, []string{"lock-305"}, listedNames(page))
}

func TestLockPage(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithLocks(t)
	response, page := get(t, url+"/lock?backend=etcd&name=jobs/daily")
	require.Equal(t, http.StatusOK, response.code)
	require.Contains(t, page, "<bdi>jobs/daily</bdi></h1>")
	require.Less(t, strings.Index(page, "web-1"), strings.Index(page, "web-2"))
	require.Equal(t, 1, strings.Count(page, ">holder</span>"))
	require.Equal(t, 1, strings.Count(page, ">waiting</span>"))
	require.Contains(t, page, "session-2")
	require.Contains(t, page, "40960", "the fencing token is the revision, shifted to leave room for handoffs")

	response, page = get(t, url+"/lock?backend=etcd&name=nobody%2Fwants%20it")
	require.Equal(t, http.StatusOK, response.code)
	require.Contains(t, page, "This console has not seen any lock with this name.")
	require.Contains(t, page, `data-view="view=object&amp;backend=etcd&amp;kind=lock&amp;name=nobody/wants+it"`)
}

func TestSharedHolders(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c, url := startConsole(t, nil, s)
	s.emit(t, event(driver.Reset))
	for i, host := range []string{"web-1", "web-2", "web-3"} {
		ev := putEntry("index", host, uint64(i+1), recipes.Owner{Program: "search", Host: host})
		ev.Entry.Value = []byte(strings.Replace(string(ev.Entry.Value), `"mutex"`, `"rwmutex","mode":"shared"`, 1))
		s.emit(t, ev)
	}
	s.emit(t, putEntry("index", "build-1", 4, recipes.Owner{Program: "rebuild", Host: "build-1"}))
	s.emit(t, event(driver.Synced))
	awaitLive(t, c)
	_, page := get(t, url+"/locks")
	require.Contains(t, page, "and 2 other holders")
	_, page = get(t, url+"/lock?backend=etcd&name=index")
	require.Equal(t, 3, strings.Count(page, ">holder</span>"))
	require.Equal(t, 1, strings.Count(page, ">waiting</span>"))
	require.Regexp(t, `^Held for .* by search on web-1 and 2 other holders\. The next waiter is rebuild on build-1, which has waited .*\.$`, summaryOf(page))
}

func TestLockPageOfALongQueue(t *testing.T) {
	t.Parallel()
	_, url, _ := startSynced(t, nil, generate(maxQueue+50, func(i int) driver.Event {
		return putEntry("hot", string(rune('a'+i)), uint64(i+1), recipes.Owner{Program: "p", Host: fmt.Sprintf("node-%d.", i)})
	})...)
	_, page := get(t, url+"/lock?backend=etcd&name=hot")
	require.Equal(t, maxQueue-1, strings.Count(page, ">waiting</span>"))
	require.Contains(t, page, "50 more not shown.")
	require.Regexp(t, `The next waiter is p on node-1\., which has waited .*, followed by 248 more\.$`, summaryOf(page))

	_, page = get(t, url+"/object"+findAttr(t, page, `<a href="(\?[^"]*show=all)"`))
	require.Equal(t, 249, strings.Count(page, ">waiting</span>"))
	f := subscribe(t, url, findAttr(t, page, `data-view="([^"]*)"`))
	f.next()
	require.Contains(t, f.parts["object"], "node-249.")
	_, page = get(t, url+"/locks?q=node-249.")
	require.Equal(t, []string{"hot"}, listedNames(page), "the filter matches waiters beyond the row limit")
}

func TestLongQueueStillShowsDeadLetters(t *testing.T) {
	t.Parallel()
	items := generate(maxQueue+7, func(i int) driver.Event {
		return putItem(fmt.Sprint("item-", i), uint64(i+1), "", program("p"))
	})
	_, url, _ := startSynced(t, nil, append(items, putItem("bad-one", 999, `,"dead":"poison message"`, program("p")))...)
	_, page := get(t, url+"/object?backend=etcd&kind=queue&name=mail")
	require.Contains(t, textOf(page), "Dead 1")
	_, page = get(t, url+"/object?backend=etcd&kind=queue&name=mail&state=dead")
	require.Equal(t, []string{"bad-one"}, listedItems(page))
}

func TestResponsesAreCompressed(t *testing.T) {
	t.Parallel()
	_, url := startConsole(t, nil, newFakeStore("etcd"))
	response, _ := fetch(t, http.MethodGet, url, http.Header{"Accept-Encoding": {"gzip"}})
	require.Equal(t, "gzip", response.header.Get("Content-Encoding"))
	conn, handshake, err := (&websocket.Dialer{EnableCompression: true}).Dial(strings.Replace(url, "http", "ws", 1)+"/socket?view=list", nil)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	handshake.Body.Close()
	require.Contains(t, handshake.Header.Get("Sec-WebSocket-Extensions"), "permessage-deflate")
	for range 2 { // the hello is not compressed, but the snapshot is
		_, data, err := conn.ReadMessage()
		require.NoError(t, err)
		require.True(t, json.Valid(data))
	}
}

func TestErrorPages(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithLocks(t)
	for path, want := range map[string]string{
		"/lock?backend=nope&name=x":                           "Backend “nope” not found.",
		"/lock?backend=%E2%80%AE&name=x":                      "“\\u202e”",
		"/lock?backend=etcd":                                  "An object name must be 1 to 512 bytes long.",
		"/lock?backend=etcd&name=" + strings.Repeat("x", 513): "1 to 512 bytes",
		"/nothing":               "Page not found.",
		"/assets/console.js":     "” not found.",
		"/assets/../console.go":  "” not found.",
		"/assets/%2e%2e/main.go": "” not found.",
	} {
		response, page := get(t, url+path)
		require.Equal(t, http.StatusNotFound, response.code, path)
		require.Contains(t, page, want, path)
		require.Contains(t, page, "All objects")
		require.NotRegexp(t, `<script[^>]*/console\.`, page, "error pages have no live updates")
	}
	response, _ := fetch(t, http.MethodPost, url+"/", nil)
	require.Equal(t, http.StatusMethodNotAllowed, response.code)
	response, page := fetch(t, http.MethodGet, url, http.Header{"Host": {"evil.example"}})
	require.Contains(t, page, "“evil.example”")
	require.Equal(t, http.StatusMisdirectedRequest, response.code)
}

// TestUnlistedHosts checks that any IP address is accepted as the host, and that a load balancer can check health under
// any name.
func TestUnlistedHosts(t *testing.T) {
	t.Parallel()
	_, url := startConsole(t, &Options{BasePath: "/locks"}, newFakeStore("etcd"))
	url += "/locks"
	at := func(host string) http.Header { return http.Header{"Host": {host}} }
	for _, path := range []string{"/", "/api/objects", "/healthz"} {
		response, page := fetch(t, http.MethodGet, url+path, at("203.0.113.7:9000"))
		require.Equal(t, http.StatusOK, response.code, path)
		require.Contains(t, page, "etcd")
	}
	response, page := fetch(t, http.MethodGet, url+"/healthz", at("balancer.example"))
	require.Equal(t, http.StatusOK, response.code)
	require.Contains(t, page, `"backends":[]`, "backends are hidden from hosts that are not allowed")
	for _, path := range []string{"/", "/api/objects", "/healthz/", "/nothing"} {
		response, _ := fetch(t, http.MethodGet, url+path, at("balancer.example"))
		require.Equal(t, http.StatusMisdirectedRequest, response.code, path)
	}
}

func TestPagesSetSecurityHeaders(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithLocks(t)
	inline := regexp.MustCompile(`(?i)<style|\sstyle=|\son[a-z]+=|<script[^>]*>[^<]|javascript:`)
	seen := map[string]bool{}
	for _, path := range []string{"/", "/locks?q=x", "/lock?backend=etcd&name=jobs/daily", "/lock?backend=etcd&name=free", "/nothing"} {
		response, page := get(t, url+path)
		policy := response.header.Get("Content-Security-Policy")
		nonce := regexp.MustCompile(`script-src 'nonce-([A-Z0-9]{26})'`).FindStringSubmatch(policy)
		require.NotNil(t, nonce, policy)
		require.False(t, seen[nonce[1]], "a nonce is used once")
		seen[nonce[1]] = true
		require.Contains(t, page, `nonce="`+nonce[1]+`"`)
		for _, want := range []string{"default-src 'none'", "frame-ancestors 'none'", "base-uri 'none'", "require-trusted-types-for 'script'"} {
			require.Contains(t, policy, want)
		}
		require.NotContains(t, policy, "unsafe")
		require.NotRegexp(t, inline, page, path)
		require.Equal(t, "nosniff", response.header.Get("X-Content-Type-Options"))
		require.Equal(t, "same-origin", response.header.Get("Referrer-Policy"))
		require.Equal(t, "no-store", response.header.Get("Cache-Control"))
	}
}

func TestAssetsAreCacheable(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithLocks(t)
	_, page := get(t, url+"/locks")
	files := regexp.MustCompile(`(?:href|src)="(/assets/[^"]+)"`).FindAllStringSubmatch(page, -1)
	require.Len(t, files, 7)
	for _, file := range files {
		response, body := get(t, url+file[1])
		require.Equal(t, http.StatusOK, response.code)
		require.NotEmpty(t, body)
		require.Contains(t, response.header.Get("Cache-Control"), "immutable")
		again, _ := fetch(t, http.MethodGet, url+file[1], http.Header{"If-None-Match": {response.header.Get("ETag")}})
		require.Equal(t, http.StatusNotModified, again.code)
	}
	response, _ := fetch(t, http.MethodHead, url+"/", nil)
	require.Equal(t, http.StatusOK, response.code)
}

func TestBasePathPrefixesAllURLs(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: newWatchClient(t, s)}}, &Options{BasePath: "/ops/locks"}))
	serve(t, c)
	mux := http.NewServeMux()
	mux.Handle("/ops/locks/", c)
	mux.Handle("/ops/locks", c)
	url := listen(t, mux)
	s.load(t, putEntry("a", "1", 2, program("p")))
	awaitLive(t, c)

	response, page := get(t, url+"/ops/locks")
	require.Equal(t, "/ops/locks/", response.path)
	for _, match := range regexp.MustCompile(`(?:href|src|action|data-socket|data-home)="(/[^"]*)"`).FindAllStringSubmatch(page, -1) {
		require.True(t, strings.HasPrefix(match[1], "/ops/locks/"), match[1])
	}
	for _, path := range []string{"/lock?backend=etcd&name=a", "/healthz", "/api/locks"} {
		response, _ := get(t, url+"/ops/locks"+path)
		require.Equal(t, http.StatusOK, response.code, path)
	}
	f := subscribe(t, url+"/ops/locks", "view=list")
	f.next()
	require.Contains(t, f.rows["etcd/lock/a"], `href="/ops/locks/object?backend=etcd&amp;kind=mutex&amp;name=a"`)
}

func TestUntrustedTextIsEscaped(t *testing.T) {
	t.Parallel()
	const evil = "\x1b[31m\u202e<img src=x onerror=alert(1)>\u0000\n\"'\u200b"
	const shown = `\x1b[31m\u202e&lt;img src=x onerror=alert(1)&gt;\x00\n&#34;&#39;\u200b`
	s := newFakeStore("etcd")
	c, url := startConsole(t, &Options{ShowValues: true}, s)
	foreign := putEntry("foreign", "f", 3, recipes.Owner{})
	foreign.Entry.Value = []byte(evil + "\xff" + strings.Repeat("y", 1<<20))
	hostile := putEntry("evil/"+evil+"\xfe", evil, 2, recipes.Owner{Program: evil, Host: evil, User: evil, Label: evil + strings.Repeat("x", 5000)})
	hostile.Entry.Session = evil
	s.load(t, hostile, foreign)
	awaitLive(t, c)

	_, list := get(t, url+"/locks")
	response, detail := get(t, url+findAttr(t, list, `href="(/object\?backend=etcd&amp;kind=mutex&amp;name=evil[^"]*)"`))
	require.Equal(t, http.StatusOK, response.code)
	require.Contains(t, detail, ">holder</span>", "the link preserves the lock's name")
	_, other := get(t, url+"/lock?backend=etcd&name=foreign")
	for _, page := range []string{list, detail, other} {
		require.Contains(t, page, shown)
		require.NotContains(t, page, "<img")
		require.NotContains(t, page, "\u202e")
		require.NotContains(t, page, "\x1b")
		require.NotContains(t, page, "\x00")
		require.NotContains(t, page, "\u200b")
		require.Less(t, len(page), 40_000, "untrusted text is truncated")
		require.Contains(t, page, "…")
	}
	require.Contains(t, other, "another program")
	f := subscribe(t, url, "view=list")
	f.next()
	for _, row := range f.rows {
		require.Contains(t, row, shown)
		require.NotContains(t, row, "<img")
	}
}

func TestEmptyListReflectsBackendState(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c, url := startConsole(t, nil, s)
	_, page := get(t, url+"/locks")
	require.Contains(t, page, "is connecting. Its objects have not been loaded yet.")
	require.Contains(t, page, "No objects to show yet.")
	s.load(t)
	awaitLive(t, c)
	_, page = get(t, url+"/locks")
	require.Contains(t, page, "lockctl hold NAME -- CMD")
	s.emit(t, connectionLost("connection refused"))
	eventually(t, "the outage should be reported", func() bool { _, page = get(t, url+"/locks"); return strings.Contains(page, "is unreachable") })
	require.Contains(t, page, "connection refused")
	require.Contains(t, page, "No objects to show yet.")
}

func TestListShowsRejectedCredentials(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c, url := startConsole(t, nil, s)
	s.emit(t, driver.Event{Err: driver.ErrDenied})
	eventually(t, "the backend should be marked as lost", func() bool { return c.model.Backends()[0].State == live.StateLost })
	_, page := get(t, url+"/locks")
	require.Contains(t, page, "access denied")
	require.Contains(t, page, "denies the console access")
	require.NotContains(t, page, "unreachable")
}

func TestHealthReflectsBackendState(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c, url := startConsole(t, nil, s)
	health := func() Health { return getJSON[Health](t, url+"/healthz", nil) }
	h := health()
	require.Equal(t, "degraded", h.Status)
	require.Equal(t, "connecting", h.Backends[0].State)
	s.load(t)
	awaitLive(t, c)
	h = health()
	require.Equal(t, "ok", h.Status)
	require.Equal(t, BackendStatus{Name: "etcd", Engine: "etcd", State: "live", Since: h.Backends[0].Since}, h.Backends[0])
	s.emit(t, connectionLost("gone fishing"))
	eventually(t, "the outage should be reported", func() bool { return health().Status == "degraded" })
	require.Equal(t, "lost", health().Backends[0].State)
	require.Contains(t, health().Backends[0].Error, "gone fishing")
}

func TestLocksAPIReturnsSnapshot(t *testing.T) {
	t.Parallel()
	c, url, _ := startWithLocks(t)
	response, body := get(t, url+"/api/locks")
	require.Equal(t, http.StatusOK, response.code)
	require.Contains(t, response.header.Get("Content-Type"), "application/json")
	var s Snapshot
	require.NoError(t, json.Unmarshal([]byte(body), &s))
	require.Equal(t, anonymousModel(c).Epoch, s.Epoch)
	require.Len(t, s.Backends, 2)
	require.Len(t, *s.Locks, 4)
	daily := (*s.Locks)[2]
	require.Equal(t, "jobs/daily", daily.Name)
	require.Equal(t, 1, daily.Waiting)
	require.Equal(t, recipes.Owner{Program: "report", Host: "web-1", PID: 11, User: "ann", Label: "nightly"}, daily.Queue[0].Owner)
	require.Equal(t, "holder", daily.Queue[0].State)
	require.Equal(t, "waiting", daily.Queue[1].State)
	require.Contains(t, body, `"token":"40960"`)
	require.Equal(t, []byte("10.0.0.9"), (*s.Locks)[3].Queue[0].Value)

	require.Len(t, *getJSON[Snapshot](t, url+"/api/locks?q=charger", nil).Locks, 1)
	_, body = get(t, url+"/api/locks?q=nothing")
	require.Contains(t, body, `"locks":[]`)
}

// TestMalformedQueryParameters sends query parameters that are very long, invalid UTF-8 or unprintable.
func TestMalformedQueryParameters(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("long/", 60)
	_, url, _ := startSynced(t, nil, putEntry("caf\xe9", "a", 1, program("p")), putEntry(long, "b", 2, program("p")))
	for query, want := range map[string]int{
		"caf%E9": 1, `caf\xe9`: 1, long: 1, "caf%09%0D%0A%20": 1, "%FF": 0, "%00": 0, "%E2%80%AE": 0, strings.Repeat("%F0%9F%98%80", 5000): 0,
	} {
		response, page := get(t, url+"/locks?q="+query)
		require.Equal(t, http.StatusOK, response.code)
		require.Len(t, listedNames(page), want, "%.20s", query)
		require.True(t, utf8.ValidString(page))
	}
	strange := []string{"%FF", "%00", "%E2%80%AE", "%22%3E%3Cscript%3E", strings.Repeat("x", 50_000)}
	for _, value := range strange {
		for _, address := range []string{"/locks?sort=", "/locks?kind=", "/locks?show=", "/api/objects?kind=", "/object?kind=mutex&name=x&backend=", "/object?backend=etcd&name=", "/object?backend=etcd&name=x&kind="} {
			response, page := get(t, url+address+value)
			require.Contains(t, []int{http.StatusOK, http.StatusBadRequest, http.StatusNotFound}, response.code, address)
			require.True(t, utf8.ValidString(page), address)
			require.NotContains(t, page, "\u202e", address)
			require.Less(t, len(page), 50_000, address)
		}
	}
}

// TestPlaceHasAllEntryFields checks that the API reports every field of an entry that the CLI reports.
func TestPlaceHasAllEntryFields(t *testing.T) {
	t.Parallel()
	for _, field := range exportedFields(statejson.Entry{}) {
		_, ok := reflect.TypeFor[Place]().FieldByName(field.Name)
		require.True(t, ok, "%s is missing in /api/objects", field.Name)
	}
}
