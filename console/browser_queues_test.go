package console

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// previewOf returns an expression for the preview in an item's row.
func previewOf(id string) string {
	return fmt.Sprintf("document.querySelector('[data-item=%q]')?.shadowRoot?.textContent", id)
}

const checkedItems = "[...document.querySelectorAll('[name=item]:checked')].map((box) => box.value).join()"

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
	require.NoError(t, must(q.Take(ctx)).Fail(ctx, 0, recipes.Failure{Error: "no host"})) // adds a table above the first
	page.waitFor("document.querySelectorAll('.item-group').length === 2 && " + previewOf("c") + ` === '"third"'`)
	require.Equal(t, "a,b", page.eval(checkedItems), "a new row must not be selected")
	require.Equal(t, "true", page.eval("String(document.activeElement.indeterminate)"))
	require.Contains(t, page.eval(previewOf("a")), "first")
	require.Equal(t, "null", page.eval("String(document.querySelector('[data-item=a]').shadowRoot.querySelector('b'))"))
	put("b", "replaced")
	page.waitFor(previewOf("b") + ` === '"replaced"'`)
	page.checkAccessibility()

	page.click(".acts [value=delete]")
	page.waitFor("document.body.innerText.includes('2 items selected')")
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
