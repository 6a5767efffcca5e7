package console

import (
	"context"
	"net/http"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/recipes"
)

// startProxy starts a reverse proxy that authenticates every request as the given user and rewrites the Host header.
func startProxy(t *testing.T, console, user, groups string) string {
	t.Helper()
	target := must(url.Parse(console))
	return listen(t, &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		r.SetXForwarded()
		r.Out.Header.Set("X-Forwarded-User", user)
		r.Out.Header.Set("X-Forwarded-Groups", groups)
	}})
}

// TestBrowserRequiresBreakPermission tries to break a lock as a user who may only request its release, and then as one
// who may break it.
func TestBrowserRequiresBreakPermission(t *testing.T) {
	t.Parallel()
	policy := parsePolicy(`
rules:
  - {groups: sre, may: all}
  - {groups: billing, names: deploy/, may: ask}`)
	s := newFixture(t, &Options{Access: policy, TrustedProxies: loopback})
	for _, name := range []string{"deploy/prod", "payroll"} {
		hold := must(must(s.client.Mutex(name, nil)).Lock(context.Background()))
		t.Cleanup(func() { _ = hold.Unlock(context.Background()) }) // fails for the broken lock
		s.waitForObject(recipes.KindLock, name, isHeld)
	}
	browser := startBrowser(t)

	b := browser.openTab()
	b.openLive(startProxy(t, s.url, "bob", "billing") + "/locks")
	require.Equal(t, "deploy/prod", b.eval("[...document.querySelectorAll('#rows th a')].map(a => a.innerText).join()"))
	b.click("#rows th a")
	b.waitFor(isLive + " && document.querySelector('#object')")
	require.Equal(t, "Request release…", b.eval("document.querySelector('.acts').innerText"))
	b.click(".hidden-actions summary")
	b.checkAccessibility()
	require.Contains(t, b.eval("document.body.innerText"), "This requires the “break” permission, which is granted to: sre.")
	lock := s.waitForObject(recipes.KindLock, "deploy/prod", isHeld)
	form := url.Values{
		"do": {"break"}, "backend": {"mem"}, "name": {"deploy/prod"}, "typed": {"deploy/prod"}, "reason": {"because"}, "entry": {action.EntryValue(lock.Entries[0])},
	}
	send := "fetch('/act', {method: 'POST', body: new URLSearchParams('" + form.Encode() + "')}).then(r => document.title = r.status)"
	b.eval("void " + send + " || ''")
	b.waitFor("document.title === '403'")
	require.NotEmpty(t, s.waitForObject(recipes.KindLock, "deploy/prod", isHeld).Entries)

	b = browser.openTab()
	b.openLive(startProxy(t, s.url, "ann", "sre,billing") + "/object?backend=mem&name=deploy/prod")
	require.Equal(t, "ann", b.eval("document.querySelector('.visitor').innerText"))
	b.click("a[href*='do=break']")
	b.waitFor("document.querySelector('#typed')")
	b.typeInto("#typed", "deploy/prod")
	b.typeInto("#reason", "bob may not")
	b.click(".buttons button")
	b.waitFor("document.querySelector('.done')")
	s.waitForObject(recipes.KindLock, "deploy/prod", func(o recipes.Object) bool { return !isHeld(o) })
	acts := must(s.client.Acts(context.Background()))
	require.Equal(t, "ann bob may not", acts[0].By.User+" "+acts[0].Reason)
}

// TestConfigurePermissionDoesNotRevealValues writes a register as a user who may not read it.
func TestConfigurePermissionDoesNotRevealValues(t *testing.T) {
	t.Parallel()
	policy := parsePolicy("rules: [{groups: ops, may: configure}]")
	s := newFixture(t, &Options{Access: policy, TrustedProxies: loopback})
	r := must(recipes.NewRegister[string](s.client, "key"))
	must(r.CompareAndSwap(t.Context(), 0, "s3cr3t-value"))
	s.waitForObject(recipes.KindRegister, "key", func(o recipes.Object) bool { return !o.Gone() })
	s.url = startProxy(t, s.url, "ann", "ops")
	form := s.loadForm("value", recipes.KindRegister, "key", "version", "999", "value", "mine")
	response, page := s.postForm("/act", form)
	require.Equal(t, http.StatusConflict, response.code)
	require.NotContains(t, page, "s3cr3t-value")
	require.Contains(t, page, "You do not have permission to see the current value.")
	require.NotEmpty(t, s.submit(s.loadForm("value", recipes.KindRegister, "key", "value", "mine")))
	require.Equal(t, "mine", must(r.Get(t.Context())).Value)
}
