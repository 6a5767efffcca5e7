package console

import (
	"context"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// act performs an action on prod through the API as a member of a group. fields are further names and values.
func (f testFleet) act(group, do, name string, fields ...string) (code int, body string) {
	f.t.Helper()
	form := setPairs(url.Values{"do": {do}, "backend": {"prod"}, "name": {name}, "reason": {"month end"}}, fields)
	response, body := f.postForm("/api/act", form, "X-Forwarded-User", "ann", "X-Forwarded-Groups", group)
	return response.code, body
}

func TestFreezeAndUnfreeze(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newFixture(t, &Options{AllowChanges: true})
	must(must(s.client.Mutex("deploy/web", nil)).Lock(ctx))
	api := must(s.client.Mutex("deploy/api", nil))

	require.Contains(t, s.readText("/act?do=freeze&backend=mem&name=deploy", nil), "It does not cover names such as “deploy/x”.")
	form := s.loadForm("freeze", recipes.KindLock, "deploy/", "for", "2h")
	require.Equal(t, "The freeze is in effect. 1 lock that it covers is still held.", s.submit(form))
	_, err := api.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrFrozen)
	freezes := must(s.client.Freezes(ctx))
	require.Len(t, freezes, 1)
	require.WithinDuration(t, time.Now().Add(2*time.Hour), freezes[0].Until, time.Minute)
	require.Contains(t, s.readText("/act?do=freeze&backend=mem&name=deploy/*", nil), "set (reason: because).")
	require.Contains(t, s.readText("/object?backend=mem&name=deploy/api", nil), "deploy/ was frozen")

	for name, want := range map[string]int{"deploy/api": http.StatusConflict, "other/": http.StatusGone, "de*/": http.StatusBadRequest} {
		response, page := s.postForm("/act", s.loadForm("unfreeze", recipes.KindLock, name))
		require.Equal(t, want, response.code, page)
	}
	for _, fields := range [][]string{{"name", "deploy/ "}, {"for", "2"}, {"until", "monday"}, {"reason", ""}} {
		response, page := s.postForm("/act", s.loadForm("freeze", recipes.KindLock, "other/", fields...))
		require.Equal(t, http.StatusBadRequest, response.code, page)
	}
	require.Equal(t, freezes, must(s.client.Freezes(ctx)))

	require.Equal(t, "The freeze has ended.", s.submit(s.loadForm("unfreeze", recipes.KindLock, "deploy/")))
	must(api.TryLock(ctx))
	require.Regexp(t, "unfreeze deploy/ .* freeze deploy/", s.readText("/audit", nil))
}

func TestFreezeButtonNeverSelectsAPrefix(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	require.Contains(t, s.offered(recipes.KindLock, "deploy"), "freeze")
	require.NotContains(t, s.offered(recipes.KindLock, "deploy*"), "freeze")
}

func TestFreezesObeyAccessRules(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true)
	for group, targets := range map[string][]string{"billing": {"*", "bill*", "hr/", "hr/pay"}, "auditors": {"billing/", "billing/run"}} {
		for _, target := range targets {
			for _, do := range []string{"freeze", "unfreeze"} {
				code, body := f.act(group, do, target)
				require.Equal(t, http.StatusForbidden, code, "%s %s %s: %s", group, do, target, body)
			}
		}
	}
	client := f.process("prod", "lockctl@bastion")
	require.Empty(t, must(client.Freezes(t.Context())))

	for target, reason := range map[string]string{"*": "outage", "hr/": "layoffs"} {
		f.run(t.Context(), func(ctx context.Context) { _, _ = client.Freeze(ctx, target, &recipes.FreezeOptions{Reason: reason}) })
	}
	code, body := f.act("billing", "freeze", "billing/")
	require.Equal(t, http.StatusOK, code, body)
	f.await("sre", "/", "outage", "layoffs", "month end")
	require.NotContains(t, f.await("billing", "/", "outage", "billing/ was frozen by ann"), "layoffs")
	require.NotContains(t, f.text("billing", "/act?do=unfreeze&backend=prod&name=hr/"), "layoffs")
	require.Contains(t, f.text("sre", "/act?do=unfreeze&backend=prod&name=hr/"), "layoffs")

	code, body = f.act("billing", "unfreeze", "billing/")
	require.Equal(t, http.StatusOK, code, body)
	require.JSONEq(t, `{"done": "unfreeze", "left": 1}`, body)
}

func TestUnfreezeLinkEndsOneFreeze(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	for _, reason := range []string{"month end", "a & b"} {
		must(s.client.Freeze(t.Context(), "deploy/", &recipes.FreezeOptions{Reason: reason}))
	}
	_, page := get(t, s.url+"/")
	require.Contains(t, page, "only=a+%26+b")
	form := s.loadForm("unfreeze", recipes.KindLock, "deploy/", "only", "a & b")
	require.Equal(t, "The freeze has ended, but another freeze still covers these names.", s.submit(form))
	response, page := s.postForm("/act", form)
	require.Equal(t, http.StatusGone, response.code, page)
	freezes := must(s.client.Freezes(t.Context()))
	require.Len(t, freezes, 1)
	require.Equal(t, "month end", freezes[0].Reason)
}
