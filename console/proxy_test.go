package console

import (
	"context"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/recipes"
)

// through serves a console as a proxy does at which somebody has signed in. It asks the console under another host name.
func through(t *testing.T, console, user, groups string) string {
	t.Helper()
	to, err := url.Parse(console)
	require.NoError(t, err)
	return listen(t, &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(to)
		r.SetXForwarded()
		r.Out.Header.Set("X-Forwarded-User", user)
		r.Out.Header.Set("X-Forwarded-Groups", groups)
	}})
}

// TestBrowserRefusesAColleague has somebody try to break a lock who may only ask for it, and then somebody who may.
func TestBrowserRefusesAColleague(t *testing.T) {
	t.Parallel()
	policy, err := access.Read("access.yml", []byte(`
rules:
  - {groups: sre, may: all}
  - {groups: billing, names: deploy/, may: ask}`))
	require.NoError(t, err)
	s := newStage(t, &Options{Access: policy, TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	for _, name := range []string{"deploy/prod", "payroll"} {
		m, err := s.client.Mutex(name, nil)
		require.NoError(t, err)
		hold, err := m.Lock(context.Background())
		require.NoError(t, err)
		t.Cleanup(func() { _ = hold.Unlock(context.Background()) }) // one is broken
		s.seen(recipes.KindLock, name, held)
	}
	browser := startBrowser(t)

	b := openTab(browser, t)
	b.open(through(t, s.url, "bob", "billing"))
	b.until(isLive)
	require.Equal(t, "deploy/prod", b.eval("[...document.querySelectorAll('#rows th a')].map(a => a.innerText).join()"))
	b.click("#rows th a")
	b.until(isLive + " && document.querySelector('#object')")
	const button = "[...document.querySelectorAll('.acts > *')].find(e => e.innerText.startsWith('Break'))"
	require.Equal(t, "true", b.eval("String("+button+".disabled)"))
	require.Contains(t, b.eval("document.body.innerText"), "This requires the “break” permission, which is granted to: sre.")
	lock := s.seen(recipes.KindLock, "deploy/prod", held)
	form := url.Values{
		"do": {"break"}, "backend": {"mem"}, "name": {"deploy/prod"}, "typed": {"deploy/prod"}, "reason": {"because"}, "entry": {action.EntryValue(lock.Entries[0])},
	}
	send := "fetch('/act', {method: 'POST', body: new URLSearchParams('" + form.Encode() + "')}).then(r => document.title = r.status)"
	b.eval("void " + send + " || ''")
	b.until("document.title === '403'")
	require.NotEmpty(t, s.seen(recipes.KindLock, "deploy/prod", held).Entries)

	b = openTab(browser, t)
	b.open(through(t, s.url, "ann", "sre,billing") + "/object?backend=mem&name=deploy/prod")
	b.until(isLive)
	require.Equal(t, "ann", b.eval("document.querySelector('.visitor').innerText"))
	b.click("a[href*='do=break']")
	b.until("document.querySelector('#typed')")
	b.write("#typed", "deploy/prod")
	b.write("#reason", "bob may not")
	b.click(".buttons button")
	b.until("document.querySelector('.done')")
	s.seen(recipes.KindLock, "deploy/prod", func(o recipes.Object) bool { return !held(o) })
	acts, err := s.client.Acts(context.Background())
	require.NoError(t, err)
	require.Equal(t, "ann bob may not", acts[0].By.User+" "+acts[0].Reason)
}

// TestWritersSeeNoValues has somebody write a register who may not read it.
func TestWritersSeeNoValues(t *testing.T) {
	t.Parallel()
	policy, err := access.Read("access.yml", []byte("rules: [{groups: ops, may: configure}]"))
	require.NoError(t, err)
	s := newStage(t, &Options{Access: policy, TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	r, err := recipes.NewRegister[string](s.client, "key")
	require.NoError(t, err)
	_, err = r.CompareAndSwap(t.Context(), 0, "hush")
	require.NoError(t, err)
	s.seen(recipes.KindRegister, "key", func(o recipes.Object) bool { return !o.Gone() })
	s.url = through(t, s.url, "ann", "ops")
	form := s.form("value", recipes.KindRegister, "key", "version", "999", "value", "mine")
	response, page := s.send("/act", form)
	require.Equal(t, http.StatusConflict, response.code)
	require.NotContains(t, page, "hush")
	require.Contains(t, page, "You do not have permission to see the current value.")
	require.NotEmpty(t, s.done(s.form("value", recipes.KindRegister, "key", "value", "mine")))
	now, err := r.Get(t.Context())
	require.NoError(t, err)
	require.Equal(t, "mine", now.Value)
}
