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
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// failures are what is stored of an item that has failed, and is a dead letter.
func failures(problem string) string {
	return `,"attempts":2,"dead":"it failed in attempt 2: ` + problem + `","failures":[{"error":"` + problem + `","attempt":2,"at":"2026-03-01T12:00:00Z",` +
		`"output":"the log of it","by":{"program":"mailer"}}]`
}

// TestWhyWorkFailedIsPrivate has a console that asks nobody who they are tell nobody why work has failed.
func TestWhyWorkFailedIsPrivate(t *testing.T) {
	t.Parallel()
	for _, allowed := range []bool{false, true} {
		s := newScript("etcd")
		c, url := start(t, &Options{AllowChanges: allowed}, s)
		s.say(t, event(driver.Reset), itemOf("1", 5, failures("no such mailbox: 214"), app("a")), event(driver.Synced))
		awaitLive(t, c)
		_, answer := get(t, url+"/api/objects")
		_, page := get(t, url+"/object?backend=etcd&kind=queue&name=mail")
		require.Contains(t, page, "attempt 2 failed")
		for _, shown := range []string{answer, page} {
			if !allowed {
				require.NotContains(t, shown, "no such mailbox")
				require.NotContains(t, shown, "the log of it")
			}
		}
		if allowed {
			require.Contains(t, answer, "no such mailbox: 214: the log of it")
		}
	}
}

// TestDeadLettersByReason has dead letters in the order of why they are, and each with what its attempts have written.
func TestDeadLettersByReason(t *testing.T) {
	t.Parallel()
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	q, err := recipes.NewQueue[string](client, "mail", &recipes.QueueOptions{MaxAttempts: 1})
	require.NoError(t, err)
	for i, problem := range []string{"the disk is full", "no such mailbox: 214", "no such mailbox: 7"} {
		_, err := q.Put(t.Context(), "to <ann>", &recipes.PutOptions{ID: []string{"a/1", "b 2", "c-3"}[i]})
		require.NoError(t, err)
		item, err := q.Take(t.Context())
		require.NoError(t, err)
		require.NoError(t, item.Fail(t.Context(), 0, recipes.Failure{Error: problem, Output: "smtp <\x1b[1m550>\n" + problem}))
	}
	for _, allowed := range []bool{true, false} {
		c, err := New([]Backend{{Name: "memory", Client: client}}, &Options{AllowChanges: allowed})
		require.NoError(t, err)
		url := serve(t, c)
		const queue = "/object?backend=memory&kind=queue&name=mail"
		var page string
		eventually(t, "the dead letters", func() bool { _, page = get(t, url+queue); return strings.Contains(page, "c-3") })
		items := regexp.MustCompile(`<a href="(/item[^"]*)"><code title="([^"]*)"`).FindAllStringSubmatch(page, -1)
		require.Len(t, items, 3)
		answer, item := get(t, url+strings.ReplaceAll(items[0][1], "&amp;", "&"))
		require.Equal(t, http.StatusOK, answer.code)
		if !allowed {
			require.NotContains(t, page+item, "mailbox")
			require.NotContains(t, item, "ann")
			require.Contains(t, item, "lockctl queue show mail a/1")
			continue
		}
		require.Equal(t, []string{"b 2", "c-3", "a/1"}, []string{items[0][2], items[1][2], items[2][2]}, "most have failed for the first reason")
		require.Contains(t, textOf(page), "2 no such mailbox: … 1 the disk is full")
		require.Contains(t, textOf(item), `Attempt 1: no such mailbox: 214`)
		require.Contains(t, item, "smtp &lt;\\x1b[1m550&gt;\nno such mailbox: 214")
		require.Contains(t, item, "to &lt;ann&gt;")
		_, page = get(t, url+queue+"&error=no+such+mailbox:+%E2%80%A6")
		require.Contains(t, page, "c-3")
		require.NotContains(t, page, "a/1")
		f := follow(t, url, strings.ReplaceAll(regexp.MustCompile(`data-view="([^"]*)"`).FindStringSubmatch(page)[1], "&amp;", "&"))
		f.next()
		require.NotContains(t, f.parts["object"], "a/1")
		answer, _ = get(t, url+"/item?backend=memory&name=mail&id=none")
		require.Equal(t, http.StatusNotFound, answer.code)
	}
}

// TestBrowserDeadLetters has somebody come to a cold page, read why work has failed, and have it tried again.
func TestBrowserDeadLetters(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	ctx, s := context.Background(), newStage(t, &Options{AllowChanges: true})
	q, err := recipes.NewQueue[string](s.client, "mails", &recipes.QueueOptions{MaxAttempts: 1})
	require.NoError(t, err)
	for i, problem := range []string{"no route to 10.0.0.7", "no such mailbox", "no route to 10.0.0.8"} {
		_, err := q.Put(ctx, "a letter", &recipes.PutOptions{ID: fmt.Sprint("letter-", i)})
		require.NoError(t, err)
		item, err := q.Take(ctx)
		require.NoError(t, err)
		require.NoError(t, item.Fail(ctx, 0, recipes.Failure{Error: problem, Output: "connecting\n" + problem + "\n"}))
	}
	page := openTab(browser, t)
	page.open(s.url)
	page.until(isLive + " && document.querySelector('.needs')?.innerText.includes('3 dead letters')")
	page.click(".needs a[href*=object]")
	page.until(isLive + " && document.querySelector('.reasons')")
	require.Equal(t, "2 no route to …, 1 no such mailbox", page.eval("[...document.querySelectorAll('.reasons a')].map(a => a.innerText).join(', ')"))
	page.click("tr[data-key=letter-0] .c-item a")
	page.until("location.pathname === '/item' && document.body.innerText.includes('connecting')")
	page.isReadable("an item's page")
	page.back()
	page.until(isLive + " && document.querySelector('.reasons')")
	page.click(".reasons a")
	page.until(isLive + " && location.search.includes('error=') && !" + row("letter-1"))
	page.click(".acts [href*='do=requeue'], .acts [value=requeue]")
	page.until("document.querySelector('#reason')")
	page.write("#reason", "the network is back")
	page.click(".buttons button")
	page.until(isLive + " && document.querySelector('.done')")
	dead, err := q.DeadLetters(ctx)
	require.NoError(t, err)
	require.Len(t, dead, 1)
	require.Equal(t, "letter-1", dead[0].ID)
	item, err := q.Take(ctx)
	require.NoError(t, err)
	require.Equal(t, 1, item.Attempt())
	require.NoError(t, item.Ack(ctx))
}
