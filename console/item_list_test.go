package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const mailsPage = "/object?backend=mem&kind=queue&name=mails"

// putOrders adds n items to the queue "mails" and returns their IDs. Only the last one is for the customer Müller.
func putOrders(t testing.TB, client *recipes.Client, n int) (ids []string) {
	items := make([]recipes.PutItem[json.RawMessage], n)
	for i := range items {
		name := "Smith"
		if i == n-1 {
			name = `M\u00fcller`
		}
		ids = append(ids, fmt.Sprint("order-", i))
		items[i].Options.ID = ids[i]
		items[i].Value = fmt.Appendf(nil, `{"note":%q,"to":"c%d@example.com","customer":"%s"}`, strings.Repeat("-", 200), i, name)
	}
	must(must(recipes.NewQueue[json.RawMessage](client, "mails", nil)).PutMany(t.Context(), items))
	return ids
}

// newPagedFixture returns a console whose model omits most items of the queue "mails", and the IDs of all items.
func newPagedFixture(t *testing.T, opts *Options, beforePage func() error) (fixture, []string) {
	backend := txmem.New().Backend()
	backend.Ops = txtest.Intercept(backend.Ops, func(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
		if op == "PageItems" && beforePage != nil && ctx.Value(http.ServerContextKey) != nil {
			if err := beforePage(); err != nil {
				return nil, err
			}
		}
		return send(ctx)
	})
	s := fixture{t: t, client: must(txstore.NewClient(backend, nil))}
	t.Cleanup(func() { require.NoError(t, s.client.Close()) })
	addDeadLetter(t, openQueue(s.client, "mails"), "letter", "<i>parcel</i>", recipes.Failure{Error: "bounced", Output: "greylisted\nbounced"})
	ids := append(putOrders(t, s.client, recipes.LargeQueue+49), "letter")
	s.c = must(New([]Backend{{Name: "mem", Client: s.client}}, opts))
	s.url = serve(t, s.c)
	awaitLive(t, s.c)
	return s, ids
}

var listedItem = regexp.MustCompile(`name="item" value="([^"\t]*)`)

func listedItems(page string) (ids []string) {
	for _, match := range listedItem.FindAllStringSubmatch(page, -1) {
		ids = append(ids, match[1])
	}
	return ids
}

// pageLink returns the path of the next or the previous page, or "".
func pageLink(t testing.TB, page, rel string) string {
	if !strings.Contains(page, `rel="`+rel+`"`) {
		return ""
	}
	return "/object" + findAttr(t, page, `rel="`+rel+`" href="([^"]*)"`)
}

// walk follows a list to its end, and returns its items and its pages.
func (s fixture) walk(group, query string) (ids, pages []string) {
	for path := mailsPage + query; path != ""; {
		code, page := s.getAs(group, path)
		require.Equal(s.t, http.StatusOK, code, path)
		ids, pages, path = append(ids, listedItems(page)...), append(pages, page), pageLink(s.t, page, "next")
	}
	return ids, pages
}

func TestItemPagesReachEveryItem(t *testing.T) {
	t.Parallel()
	check := func(s fixture, want []string) {
		ids, pages := s.walk("sre", "")
		require.Equal(t, want, ids)
		require.Len(t, pages, len(want)/50, "the last page is not empty")
		require.Empty(t, pageLink(t, pages[0], "prev"))
		for _, i := range []int{1, len(pages) - 1} {
			_, previous := s.getAs("sre", pageLink(t, pages[i], "prev"))
			require.Equal(t, listedItems(pages[i-1]), listedItems(previous))
		}
		ids, pages = s.walk("sre", "&show=all")
		require.Equal(t, want, ids)
		require.Len(t, pages, 1+len(want)/1000)
		s.waitForTextAs("sre", mailsPage+"&state=+Taken", "No taken items.")
		s.waitForTextAs("sre", mailsPage+"&cursor=cut-off", "The link to this page is invalid. Go to the first page")
		code, _ := s.getAs("sre", mailsPage+"&state=done")
		require.Equal(t, http.StatusBadRequest, code)
	}
	check(newPagedFixture(t, queueRoles(), nil))
	s := newFixture(t, queueRoles())
	ids := putOrders(t, s.client, 150)
	s.waitForTextAs("sre", mailsPage, "50 of 150 items")
	check(s, ids)
}

func TestItemSearchRequiresSeeValues(t *testing.T) {
	t.Parallel()
	s, _ := newPagedFixture(t, queueRoles(), nil)
	for query, want := range map[string]struct{ sre, support, markup string }{
		"q=+MÜLLER+":          {"order-1048", "", "<mark>Müller</mark>"},
		"q=müller&state=dead": {"", "", "Search all items"},
		"q=ORDER-1047":        {"order-1047", "order-1047", "1 match in 1050 items"},
		"q=%3Ci%3Eparcel":     {"letter", "", "<mark>&lt;i&gt;parcel</mark>"},
		"q=greylisted":        {"letter", "", "<mark>greylisted</mark>"},
		"q=bounced+letter":    {"letter", "", "attempt 1 failed: bounced"},
		"error=bounced":       {"letter", "", "1 match in 1 dead letter"},
	} {
		ids, pages := s.walk("sre", "&"+query)
		require.Equal(t, want.sre, strings.Join(ids, " "), query)
		require.Contains(t, pages[0], want.markup)
		ids, pages = s.walk("support", "&"+query)
		require.Equal(t, want.support, strings.Join(ids, " "), query)
		require.Contains(t, pages[0], "Only IDs are searched.")
	}
	for group, sees := range map[string]bool{"sre": true, "support": false} {
		_, list := s.getAs(group, mailsPage+"&q=letter")
		item := s.waitForTextAs(group, "/item?backend=mem&name=mails&id=order-1047", "State ready", "Delete…")
		for _, secret := range []string{"parcel", "bounced", "c1047@"} {
			require.Equal(t, sees, strings.Contains(list+item, secret), "%s: %s", group, secret)
		}
	}
}

func TestItemSearchReportsWhatItDidNotRead(t *testing.T) {
	t.Parallel()
	var offset atomic.Int64
	var denied atomic.Bool
	opts := queueRoles()
	opts.Now = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	s, _ := newPagedFixture(t, opts, func() error {
		offset.Add(int64(itemSearchTime))
		if denied.Load() {
			return driver.ErrDenied
		}
		return nil
	})
	ids, pages := s.walk("sre", "&q=müller")
	require.Equal(t, []string{"order-1048"}, ids)
	require.Contains(t, textOf(pages[0]), "The search stopped early. It reached its time limit after 32 items of 1050, with 0 matches. Continue search")
	require.NotContains(t, pages[0], "No items match")
	require.NotContains(t, pages[0], "exactly this ID")
	require.NotContains(t, pages[len(pages)-1], "stopped early")

	_, pages = s.walk("sre", "&q=c40@")
	last := pages[len(pages)-1]
	require.Contains(t, last, "Its matches are on earlier pages.")
	_, matches := s.getAs("sre", "/object"+findAttr(t, last, `href="([^"]*)">Back to the matches`))
	require.Equal(t, []string{"order-40"}, listedItems(matches))

	denied.Store(true)
	require.NotContains(t, s.waitForTextAs("sre", mailsPage+"&q=müller", "The items could not be read."), "No items match")

	_, s.url, _ = startSynced(t, queueRoles(), putItem("1", 1, "", appOn("a"))) // its client can only watch
	require.NotContains(t, s.waitForTextAs("sre", "/object?backend=etcd&kind=queue&name=mail&q=x", "Values were not searched"), "No items match")
}

func TestBulkActionsStayWithinTheItemList(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	q := openQueue(s.client, "mails")
	addDeadLetter(t, q, "a", "ann", recipes.Failure{Error: "bounced"})
	addDeadLetter(t, q, "b", "bob", recipes.Failure{Error: "bounced"})
	target := func(query string) string {
		return findAttr(t, s.waitForTextAs("", mailsPage+query, "Dead 2"), `id="picked" method="post" action="([^"]*)"`)
	}
	for query, offersAll := range map[string]bool{"": true, "&state=dead": true, "&q=ann": false, "&error=bounced&q=ann": false, "&state=ready": false} {
		_, form := s.postForm(target(query), url.Values{"do": {"delete"}})
		require.Equal(t, offersAll, strings.Contains(form, "All dead letters (2)"), query)
		require.Equal(t, offersAll, strings.Contains(form, "--all"), query)
		require.Equal(t, !offersAll, strings.Contains(form, `name="checked"`), query)
	}
	search := strings.Replace(target("&q=ann"), "preview=1&", "", 1)
	response, refused := s.postForm(search, url.Values{"do": {"requeue"}, "reason": {"fixed"}})
	require.Equal(t, http.StatusBadRequest, response.code)
	require.Equal(t, 1, strings.Count(refused, "No items are selected"))

	form := s.loadForm("requeue", recipes.KindQueue, "mails", "error", "bounced")
	addDeadLetter(t, q, "c", "cy", recipes.Failure{Error: "bounced"})
	response, _ = s.postForm("/act", form)
	require.Equal(t, http.StatusConflict, response.code, "the form showed two dead letters")
	require.Len(t, must(q.DeadLetters(t.Context())), 3)

	s.postForm(search, url.Values{"do": {"requeue"}, "reason": {"fixed"}, "item": {"a"}})
	require.Len(t, must(q.DeadLetters(t.Context())), 2)
}

func TestQueuePageGroupsIdleWorkersAndShowsWholeErrors(t *testing.T) {
	t.Parallel()
	events := generate(17, func(i int) driver.Event {
		return putMember(driver.SpaceTurn, "mail", fmt.Sprint("t", i), uint64(i+1), recipes.KindQueue, "", appOn(fmt.Sprint("host-", i%2)))
	})
	problem := strings.Repeat("very ", 40) + "long"
	_, base, _ := startSynced(t, &Options{AllowChanges: true}, append(events, putItem("1", 50, deadLetterFields(problem), appOn("a")))...)
	_, page := get(t, base+"/object?backend=etcd&kind=queue&name=mail")
	require.Regexp(t, `host-0 (\d+ )?9 .* host-1 (\d+ )?8 `, textOf(page))
	require.Equal(t, 1, strings.Count(textOf(page), "host-0"))
	require.Contains(t, textOf(page), "attempt 2 failed: "+problem)
}

func TestEmptyResultsClaimOnlyWhatIsKnown(t *testing.T) {
	t.Parallel()
	s, _ := newPagedFixture(t, queueRoles(), nil)
	s.waitForTextAs("sre", mailsPage+"&state=dead&q=müller", "Items in other states were not searched.")
	s.waitForTextAs("support", mailsPage+"&error=bounced", "You do not have permission to filter by error. Show all dead letters")
	s.waitForTextAs("sre", "/item?backend=mem&name=mails&id=never", "The queue has no item with this ID.")
}

func TestExactIDNeedsNoSearch(t *testing.T) {
	t.Parallel()
	var reads atomic.Int64
	s, _ := newPagedFixture(t, queueRoles(), func() error { reads.Add(1); return nil })
	_, page := s.getAs("sre", mailsPage+"&q='order-100'")
	require.Equal(t, []string{"order-100"}, listedItems(page))
	require.Zero(t, reads.Load())
	_, page = s.getAs("sre", "/object"+findAttr(t, page, `href="([^"]*)">Run the full search`))
	require.Len(t, listedItems(page), 11)
	require.NotZero(t, reads.Load())
	for _, query := range []string{"&q=order-100&state=dead", "&q=letter&error=other"} {
		_, page = s.getAs("sre", mailsPage+query)
		require.Empty(t, listedItems(page), query)
	}
}

func TestSharedIdleEntriesAreALowerBound(t *testing.T) {
	t.Parallel()
	for engine, want := range map[string]string{"redis": "0 of 1+ busy", "etcd": "0 of 1 busy"} {
		store := newFakeStore(engine)
		c, base := startConsole(t, nil, store)
		store.load(t, putMember(driver.SpaceTurn, "mail", "t", 1, recipes.KindQueue, "", appOn("a")))
		awaitLive(t, c)
		fixture{t: t, url: base}.waitForTextAs("", "/queues", want)
		_, page := get(t, base+"/object?kind=queue&name=mail&backend="+engine)
		require.Equal(t, engine == "redis", strings.Count(textOf(page), "at least 1") == 2, "the summary and the table on %s", engine)
	}
}

func TestActionsReturnToTheItemList(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	addDeadLetter(t, openQueue(s.client, "mails"), "a", "ann", recipes.Failure{Error: "bounced"})
	const query = "q=ann&state=dead"
	list := s.waitForTextAs("", mailsPage+"&"+query, "Dead 1")
	_, item := s.getAs("", findAttr(t, list, `href="(/item[^"]*)"`))
	for _, path := range []string{findAttr(t, list, `action="(/act[^"]*)"`) + "&do=requeue", findAttr(t, item, `href="(/act[^"]*)"`)} {
		_, form := s.getAs("", path)
		require.Equal(t, query, findAttr(t, form, `name="list" value="([^"]*)"`), path)
	}
	response, _ := s.postForm("/act", s.loadForm("requeue", recipes.KindQueue, "mails", "item", "a", "list", query+"&name=other"))
	require.Equal(t, mailsPage+"&"+query+"&count=1&done=requeue", response.header.Get("Location"))
}

func TestQueuePagesShowTextFaithfully(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	putOrders(t, s.client, 1)
	s.waitForTextAs("", "/item?backend=mem&name=mails&id=order-0", "Müller")
	require.NotContains(t, s.waitForTextAs("", mailsPage+"&q="+strings.Repeat("x", 201), "only its first 200 characters"), "maxlength")
}
