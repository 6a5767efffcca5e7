package console

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// checkbox returns the value of an item's checkbox on a queue's page.
func checkbox(t *testing.T, page, id string) string {
	return findAttr(t, page, `name="item" value="(`+id+`\t[^"]*)"`)
}

func TestDeleteSkipsCheckedItemsThatHaveChanged(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newFixture(t, &Options{AllowChanges: true})
	q := openQueue(s.client, "mails")
	for _, id := range []string{"replaced", "requeued", "same"} {
		addDeadLetter(t, q, id, "old", recipes.Failure{Error: "bounced"})
	}
	must(q.Put(ctx, "old", &recipes.PutOptions{ID: "dies"}))
	must(q.Put(ctx, "old", &recipes.PutOptions{ID: "updated"}))
	page := s.waitForTextAs("", mailsPage, "Ready 2")
	form := s.loadForm("delete", recipes.KindQueue, "mails")
	for _, id := range []string{"replaced", "requeued", "same", "dies", "updated"} {
		form.Add("item", checkbox(t, page, id))
	}

	require.NoError(t, must(q.Take(ctx)).Fail(ctx, 0, recipes.Failure{Error: "bounced"}))
	must(q.Put(ctx, "new", &recipes.PutOptions{ID: "replaced", Replace: true}))
	must(q.Put(ctx, "new", &recipes.PutOptions{ID: "updated", Replace: true}))
	require.NoError(t, q.Revive(ctx, "requeued"))
	require.Contains(t, s.submit(form), "Deleted 2 items. Skipped 3 items")
	var left []string
	for _, item := range must(q.Items(ctx)) {
		left = append(left, item.ID)
	}
	require.ElementsMatch(t, []string{"replaced", "requeued", "updated"}, left)
}

func TestDeleteRefusesDeadLettersThatTheFormDidNotCount(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	q := openQueue(s.client, "mails")
	addDeadLetter(t, q, "seen", "a", recipes.Failure{Error: "bounced"})
	s.waitForTextAs("", mailsPage, "Dead 1")
	all, group := s.loadForm("delete", recipes.KindQueue, "mails"), s.loadForm("delete", recipes.KindQueue, "mails", "error", "bounced")
	requeue := s.loadForm("requeue", recipes.KindQueue, "mails")
	require.NoError(t, q.Remove(t.Context(), "seen"))
	addDeadLetter(t, q, "unseen", "b", recipes.Failure{Error: "bounced"})
	for _, form := range []url.Values{all, group, requeue} {
		response, page := s.postForm("/act", form)
		require.Equal(t, http.StatusConflict, response.code)
		require.Contains(t, page, "have changed since the page was loaded")
	}

	addDeadLetter(t, q, "unrelated", "c", recipes.Failure{Error: "timeout"})
	s.waitForTextAs("", mailsPage, "unseen", "unrelated")
	group = s.loadForm("delete", recipes.KindQueue, "mails", "error", "bounced")
	addDeadLetter(t, q, "other", "c", recipes.Failure{Error: "timeout"})
	require.Equal(t, "Deleted 1 item.", s.submit(group), "another group does not matter")
}

// A readHook is a store that calls a function before it reads a single item.
type readHook struct {
	driver.Store
	before func()
}

func (s readHook) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if scope.Space == driver.SpaceItem && strings.HasSuffix(scope.Name, "replaced") {
		s.before()
	}
	return s.Store.List(ctx, scope)
}

func TestDeleteRechecksEachDeadLetter(t *testing.T) {
	t.Parallel()
	server := memory.NewServer()
	s := fixture{t: t, client: openMemory(t, server, program("producer"))}
	q := openQueue(s.client, "mails")
	replace := sync.OnceFunc(func() { must(q.Put(t.Context(), "new work", &recipes.PutOptions{ID: "replaced", Replace: true})) })
	act := func(context.Context, recipes.Owner) (*operate.Client, error) {
		client, err := recipes.NewClient(readHook{must(memory.NewStore(server, nil)), replace}, nil)
		return operate.New(client), err
	}
	s.c = must(New([]Backend{{Name: "mem", Client: s.client, Act: act}}, &Options{AllowChanges: true}))
	s.url = serve(t, s.c)
	for _, id := range []string{"dead", "replaced"} {
		addDeadLetter(t, q, id, "old", recipes.Failure{Error: "bounced"})
	}
	s.waitForTextAs("", mailsPage, "Dead 2")
	require.Contains(t, s.submit(s.loadForm("delete", recipes.KindQueue, "mails")), "Deleted 1 item. Skipped 1 item")
	require.Equal(t, "new work", must(q.Item(t.Context(), "replaced")).Value)
}
