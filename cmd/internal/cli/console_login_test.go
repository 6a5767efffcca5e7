package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// TestConsoleBehindLoginOrRedirect runs each command that queries a console against a proxy that does not forward it.
func TestConsoleBehindLoginOrRedirect(t *testing.T) {
	t.Parallel()
	serve := func(h http.HandlerFunc) string {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		return server.URL
	}
	respond := func(code int, contentType, challenge, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", contentType)
			w.Header().Set("WWW-Authenticate", challenge)
			w.WriteHeader(code)
			_, _ = w.Write([]byte(body))
		}
	}
	// The console's response is an error, so that it is the same for all commands.
	console := func(w http.ResponseWriter, r *http.Request) {
		respond(http.StatusBadRequest, "text/plain", "", "arrived with ["+r.Header.Get("Authorization")+"]")(w, r)
	}
	var leaked atomic.Bool
	other := serve(func(w http.ResponseWriter, r *http.Request) {
		leaked.CompareAndSwap(false, r.Header.Get("Authorization") != "")
		console(w, r)
	})
	redirect := func(target string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.Path, "/new/") {
				console(w, r)
				return
			}
			http.Redirect(w, r, strings.Replace(target, "PATH", r.URL.Path, 1), http.StatusFound)
		}
	}
	const signIn = "responded with a sign-in page or denied the request"
	for name, test := range map[string]struct {
		proxy http.HandlerFunc
		token string
		code  int
		want  string
	}{
		"own login":       {redirect("/start?rd=PATH"), "t0k", cmdutil.ExitDenied, "/start, which is probably a login page"},
		"other login":     {redirect(other + "/auth?state=hidden"), "t0k", cmdutil.ExitDenied, "redirects to " + other + "/auth, which"},
		"anonymous login": {redirect(other + "/auth"), "", cmdutil.ExitDenied, "probably a login page"},
		"moved away":      {redirect(other + "PATH"), "t0k", cmdutil.ExitUsage, "redirects to " + other + ", but lockctl does not send credentials"},
		"moved, no token": {redirect(other + "PATH"), "", cmdutil.ExitUsage, "arrived with []"},
		"moved in place":  {redirect("/newPATH"), "t0k\n", cmdutil.ExitUsage, "arrived with [Bearer t0k]"},
		"loop":            {redirect("PATH"), "t0k", cmdutil.ExitUnavailable, "redirects in a loop"},
		"page, 200":       {respond(200, "text/html", "", "<title>Log in</title>"), "t0k", cmdutil.ExitDenied, signIn},
		"form, 200":       {respond(200, "text/html", "", `<input type="password">`), "t0k", cmdutil.ExitDenied, signIn},
		"page, 403":       {respond(403, "text/html", "", "<html>"), "t0k", cmdutil.ExitDenied, signIn},
		"JSON, 401":       {respond(401, "application/json", "", "{}"), "t0k", cmdutil.ExitDenied, signIn},
		"basic, 401":      {respond(401, "text/plain", `Basic realm="ops"`, "Unauthorized"), "t0k", cmdutil.ExitDenied, signIn},
		"console, 401":    {respond(401, "text/plain", "Bearer", "Not valid."), "t0k", cmdutil.ExitDenied, ": Not valid. (the API token is from"},
		"other site":      {respond(200, "text/html", "", "<h1>Blog in progress</h1>"), "t0k", cmdutil.ExitUsage, "is not a lockctl console"},
	} {
		url := serve(test.proxy)
		for _, args := range [][]string{{"problems", "--console", url}, {"history", "--record", url}, {"stats", "--record", url}} {
			code, _, stderr := run(t, []string{"LOCKCTL_CONSOLE_TOKEN=" + test.token}, args...)
			require.Equal(t, test.code, code, "%s: %s: %s", name, args[0], stderr)
			require.Contains(t, stderr, test.want, name)
			require.NotContains(t, stderr, "hidden", name)
			require.False(t, leaked.Load(), "%s: the token reached another server", name)
		}
	}
}
