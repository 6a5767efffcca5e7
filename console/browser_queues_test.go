package console

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes"
)

// previewOf returns an expression for the preview in an item's row.
func previewOf(id string) string {
	return fmt.Sprintf("document.querySelector('[data-item=%q]')?.shadowRoot?.textContent", id)
}

const checkedItems = "[...document.querySelectorAll('[name=item]:checked')].map((box) => box.value.split('\\t')[0]).join()"

func TestBrowserSelectionAndPreviewsSurviveUpdates(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newFixture(t, &Options{AllowChanges: true})
	q := openQueue(s.client, "mails")
	put := func(id, value string) {
		must(q.Put(ctx, value, &recipes.PutOptions{ID: id, Replace: true}))
	}
	put("a", "<b>first</b>")
	put("b", "second")
	page := startBrowser(t).openTab(chromedp.EmulateViewport(1280, 1200)) // only visible rows get previews
	page.openLive(s.url + "/object?backend=mem&kind=queue&name=mails")
	page.waitFor(previewOf("b") + ` === '"second"'`)
	page.eval("document.querySelector('.select-all input').focus(); ''")
	page.press(" ")
	require.Equal(t, "a,b", page.eval(checkedItems))

	put("c", "third")
	must(q.Put(ctx, "urgent", &recipes.PutOptions{ID: "dead", Priority: 1}))
	require.NoError(t, must(q.Take(ctx)).Fail(ctx, 0, recipes.Failure{Error: "no host"})) // adds the errors above the table
	page.waitFor("document.querySelector('.reasons') && " + previewOf("c") + ` === '"third"'`)
	require.Equal(t, "a,b", page.eval(checkedItems), "a new row must not be selected")
	require.Equal(t, "true", page.eval("String(document.activeElement.indeterminate)"))
	require.Contains(t, page.eval(previewOf("a")), "first")
	require.Equal(t, "null", page.eval("String(document.querySelector('[data-item=a]').shadowRoot.querySelector('b'))"))
	page.typeInto("#find", "sec")
	put("b", "replaced")
	page.waitFor(previewOf("b") + ` === '"replaced"'`)
	require.Equal(t, "a", page.eval(checkedItems), "a replaced item must not stay selected")
	require.Equal(t, "sec", page.eval("document.activeElement.value"))
	page.checkAccessibility()

	page.click(".acts [value=delete]")
	page.waitFor("document.body.innerText.includes('1 item selected')")
}

func TestBrowserRequeueFromQueuesSection(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	q := openQueue(s.client, "mails")
	addDeadLetter(t, q, "letter", "a letter", recipes.Failure{Error: "no host"})
	useKeys(t, s.client, "api", "", "ann")
	browser := startBrowser(t)
	for scheme, width := range map[string]int64{"light": 1280, "dark": 390} {
		page := browser.openTab(withScheme(scheme), chromedp.EmulateViewport(width, 844))
		for _, path := range []string{"/queues", "/object?backend=mem&kind=limiter&name=api", "/item?backend=mem&name=mails&id=letter"} {
			page.open(s.url + path)
			page.waitFor("document.querySelector('.flows, .graph, .attempt')")
			page.checkAccessibility()
			require.Equal(t, "true", page.eval("String(document.documentElement.scrollWidth <= innerWidth)"), path)
		}
	}
	page := browser.openTab()
	page.openLive(s.url + "/queues")
	page.click(".flows a[href*=mails]")
	page.waitFor(isLive + " && " + rowElement("letter"))
	page.click("tr[data-key=letter] .c-item a")
	page.waitFor("location.pathname === '/item' && document.querySelector('.acts a')")
	page.click(".acts [href*='do=requeue']")
	page.waitFor("document.querySelector('#reason')")
	page.typeInto("#reason", "the host is back")
	page.click(".buttons button")
	page.waitFor(isLive + " && document.querySelector('.done')")
	require.Empty(t, must(q.DeadLetters(t.Context())))
}

// TestBrowserFindsCustomersItem goes from the overview to an item's page with three clicks.
func TestBrowserFindsCustomersItem(t *testing.T) {
	t.Parallel()
	browser, s := startBrowser(t), newFixture(t, &Options{AllowChanges: true})
	ids := putOrders(t, s.client, soak.Or(2000, 100_000))
	wanted := ids[len(ids)-1]
	s.waitForTextAs("", mailsPage, fmt.Sprint("All ", len(ids)))
	page := browser.openTab()
	page.openLive(s.url)
	page.click(".sections a[href*=queues]")
	page.waitFor(isLive + " && document.querySelector('.flows')")
	page.click(".flows a[href*=mails]")
	page.waitFor(isLive + " && " + rowElement(ids[0]))
	page.checkAccessibility()
	page.press("/")
	page.waitFor("document.activeElement.id === 'find'")
	page.do(command(input.InsertText, input.InsertTextParams{Text: " MÜLLER"}))
	page.press("\r")
	page.waitFor(isLive + " && document.querySelector('mark')?.innerText === 'Müller'")
	page.checkAccessibility()

	require.NoError(t, openQueue(s.client, "mails").Remove(t.Context(), ids[0]))
	page.waitFor(fmt.Sprintf("document.querySelector('.item-tabs b').innerText === '%d'", len(ids)-1))
	require.Equal(t, []string{wanted}, listedItems(page.eval("document.body.innerHTML")), "an update keeps the results")
	page.click(".c-item a")
	page.waitFor(fmt.Sprintf("document.querySelector('h1')?.innerText === %q && document.querySelector('[href*=delete]')", wanted))
}

func TestBrowserItemListWithoutScript(t *testing.T) {
	t.Parallel()
	page := startBrowser(t).openTab(withoutScript())
	s, _ := newPagedFixture(t, &Options{AllowChanges: true}, nil)
	page.open(s.url + mailsPage)
	page.click(".item-tabs [href*=ready]")
	page.waitFor("location.search.includes('state=ready') && document.querySelector('[rel=next]')")
	page.click("[rel=next]")
	page.waitFor(rowElement("order-50") + " && !" + rowElement("order-49"))
	page.typeInto("#find", "c7@")
	page.click(".item-tools button")
	page.waitFor(rowElement("order-7") + " && document.body.innerText.includes('1 match in 1049 ready items')")
}

func TestBrowserLostSelectionDoesNotBecomeAll(t *testing.T) {
	t.Parallel()
	page, s := startBrowser(t).openTab(), newFixture(t, &Options{AllowChanges: true})
	q := openQueue(s.client, "mails")
	for _, id := range []string{"a", "b", "c"} {
		addDeadLetter(t, q, id, "a letter", recipes.Failure{Error: "bounced"})
	}
	s.waitForTextAs("", mailsPage, "Dead 3")
	for id, list := range map[string]string{"a": "&state=dead", "b": "&error=bounced"} {
		page.openLive(s.url + mailsPage + list)
		page.click("[data-key=" + id + "] [name=item]")
		require.NoError(t, q.Remove(t.Context(), id))
		page.waitFor("!" + rowElement(id))
		page.click(".acts [value=delete]")
		page.waitFor("document.querySelector('.buttons button')?.disabled && !document.querySelector('#error')")
	}

	page.openLive(s.url + mailsPage)
	page.click(".acts [value=delete]")
	page.waitFor("document.querySelector('#reason') && document.querySelector('#error').validity.valueMissing")
	page.typeInto("#reason", "obsolete")
	page.eval("document.querySelector('#error').selectedIndex = 1; ''")
	page.click(".buttons button")
	page.waitFor("document.querySelector('.done')")
	require.Empty(t, must(q.DeadLetters(t.Context())))
}

func TestBrowserPauseFactsOnAPhone(t *testing.T) {
	t.Parallel()
	page, s := startBrowser(t).openTab(chromedp.EmulateViewport(390, 844)), newFixture(t, &Options{AllowChanges: true})
	s.submit(s.loadForm("pause", recipes.KindQueue, "mails"))
	page.openLive(s.url + mailsPage)
	page.waitFor(`/^Paused\s+\d.*ago/.test(document.querySelector('.facts.paused')?.innerText)`)
	require.Equal(t, "wrap", page.eval("getComputedStyle(document.querySelector('.paused .by')).flexWrap"))
}
