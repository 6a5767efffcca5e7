package console

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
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
	require.NoError(t, q.Remove(t.Context(), "seen"))
	addDeadLetter(t, q, "unseen", "b", recipes.Failure{Error: "bounced"})
	for _, form := range []url.Values{all, group} {
		response, page := s.postForm("/act", form)
		require.Equal(t, http.StatusConflict, response.code)
		require.Contains(t, page, "have changed since the page was loaded")
	}

	s.waitForTextAs("", mailsPage, "unseen")
	group = s.loadForm("delete", recipes.KindQueue, "mails", "error", "bounced")
	addDeadLetter(t, q, "other", "c", recipes.Failure{Error: "timeout"})
	require.Equal(t, "Deleted 1 item.", s.submit(group), "another group does not matter")
}
