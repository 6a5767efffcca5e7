package console

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// deadLetterFields returns the JSON fields of a dead letter that failed with the given error.
func deadLetterFields(problem string) string {
	return `,"attempts":2,"dead":"it failed in attempt 2: ` + problem + `","failures":[{"error":"` + problem + `","attempt":2,"at":"2026-03-01T12:00:00Z",` +
		`"output":"the log of it","by":{"program":"mailer"}}]`
}

// TestReadOnlyConsoleHidesItemErrors checks that anonymous users see neither the errors nor the output of workers.
func TestReadOnlyConsoleHidesItemErrors(t *testing.T) {
	t.Parallel()
	for _, allowed := range []bool{false, true} {
		_, url, _ := startSynced(t, &Options{AllowChanges: allowed}, putItem("1", 5, deadLetterFields("no such mailbox: 214"), appOn("a")))
		_, body := get(t, url+"/api/objects")
		_, page := get(t, url+"/object?backend=etcd&kind=queue&name=mail")
		require.Contains(t, page, "attempt 2 failed")
		if allowed {
			require.Contains(t, body, "no such mailbox: 214: the log of it")
		} else {
			require.NotContains(t, body+page, "no such mailbox")
			require.NotContains(t, body+page, "the log of it")
		}
	}
}

// TestDeadLettersAreGroupedByError checks that dead letters are grouped by error, and that each item's page shows its
// output.
func TestDeadLettersAreGroupedByError(t *testing.T) {
	t.Parallel()
	client := must(memory.Open(memory.NewServer(), nil))
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	q := must(recipes.NewQueue[string](client, "mail", &recipes.QueueOptions{MaxAttempts: 1}))
	for i, problem := range []string{"the disk is full", "no such mailbox: 214", "no such mailbox: 7"} {
		failure := recipes.Failure{Error: problem, Output: "smtp <\x1b[1m550>\n" + problem}
		addDeadLetter(t, q, []string{"a/1", "b 2", "c-3"}[i], "to <ann>", failure)
	}
	for _, allowed := range []bool{true, false} {
		c := must(New([]Backend{{Name: "memory", Client: client}}, &Options{AllowChanges: allowed}))
		url := serve(t, c)
		const queue = "/object?backend=memory&kind=queue&name=mail"
		var page string
		eventually(t, "the dead letters should be listed", func() bool { _, page = get(t, url+queue); return strings.Contains(page, "c-3") })
		items := regexp.MustCompile(`<a href="(/item[^"]*)"><code title="([^"]*)"`).FindAllStringSubmatch(page, -1)
		require.Len(t, items, 3)
		response, item := get(t, url+strings.ReplaceAll(items[1][1], "&amp;", "&"))
		require.Equal(t, http.StatusOK, response.code)
		if !allowed {
			require.NotContains(t, page+item, "mailbox")
			require.NotContains(t, item, "ann")
			require.Contains(t, item, "lockctl queue show mail &#39;b 2&#39;")
			continue
		}
		require.Contains(t, textOf(page), "2 no such mailbox: … 1 the disk is full")
		require.Contains(t, textOf(item), `Attempt 1: no such mailbox: 214`)
		require.Contains(t, item, "smtp &lt;\\x1b[1m550&gt;\nno such mailbox: 214")
		require.Contains(t, item, "to &lt;ann&gt;")
		_, page = get(t, url+queue+"&error=no+such+mailbox:+%E2%80%A6")
		require.Contains(t, page, "c-3")
		require.NotContains(t, page, "a/1")
		f := subscribe(t, url, findAttr(t, page, `data-view="([^"]*)"`))
		f.next()
		require.Contains(t, f.parts["items"], "c-3")
		require.NotContains(t, f.parts["items"], "a/1")
		response, _ = get(t, url+"/item?backend=memory&name=mail&id=none")
		require.Equal(t, http.StatusNotFound, response.code)
	}
}

// TestBrowserDeadLetters navigates from the list to a dead letter's output, then requeues the items with one error.
func TestBrowserDeadLetters(t *testing.T) {
	t.Parallel()
	ctx, s := context.Background(), newFixture(t, &Options{AllowChanges: true})
	q := must(recipes.NewQueue[string](s.client, "mails", &recipes.QueueOptions{MaxAttempts: 1}))
	for i, problem := range []string{"no route to 10.0.0.7", "no such mailbox", "no route to 10.0.0.8"} {
		addDeadLetter(t, q, fmt.Sprint("letter-", i), "a letter", recipes.Failure{Error: problem, Output: "connecting\n" + problem + "\n"})
	}
	page := startBrowser(t).openTab()
	page.open(s.url)
	page.waitFor(isLive + " && document.querySelector('.needs')?.innerText.includes('3 dead letters')")
	page.click(".needs a[href*=object]")
	page.waitFor(isLive + " && document.querySelector('.reasons')")
	require.Equal(t, "2 no route to …, 1 no such mailbox", page.eval("[...document.querySelectorAll('.reasons a')].map(a => a.textContent).join(', ')"))
	page.click("tr[data-key=letter-0] .c-item a")
	page.waitFor("location.pathname === '/item' && document.body.innerText.includes('connecting')")
	page.requireContrast("an item's page")
	page.back()
	page.waitFor(isLive + " && document.querySelector('.reasons')")
	page.click(".reasons a")
	page.waitFor(isLive + " && location.search.includes('error=') && !" + rowElement("letter-1"))
	page.click(".acts [href*='do=requeue'], .acts [value=requeue]")
	page.waitFor("document.querySelector('#reason')")
	page.typeInto("#reason", "the network is back")
	page.click(".buttons button")
	page.waitFor(isLive + " && document.querySelector('.done')")
	dead := must(q.DeadLetters(ctx))
	require.Len(t, dead, 1)
	require.Equal(t, "letter-1", dead[0].ID)
	item := must(q.Take(ctx))
	require.Equal(t, 1, item.Attempt())
	require.NoError(t, item.Ack(ctx))
}
