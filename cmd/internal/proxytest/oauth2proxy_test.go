package proxytest

import (
	"crypto/rand"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// findOAuth2Proxy searches PATH, and then the directory where tools/oauth2-proxy.sh installs the program. Debian does
// not package it, so the test is skipped without it even in CI.
func findOAuth2Proxy(t *testing.T) string {
	t.Helper()
	tier.Long(t)
	cache, _ := os.UserCacheDir() // on error, the search of PATH still works
	dir := filepath.Join(cache, "lockctl", "oauth2-proxy")
	for _, program := range []string{"oauth2-proxy", dir + "/oauth2-proxy", dir + "/conda/bin/oauth2-proxy"} {
		if path, err := exec.LookPath(program); err == nil {
			return path
		}
	}
	tier.Unavailable(t, `oauth2-proxy is not installed: "make oauth2-proxy" builds it`)
	return ""
}

// An sso is a deployment with nginx, oauth2-proxy and the console, as in the guide.
type sso struct {
	*deployment
	provider *provider
	console  *testserver.Server
}

// startSSO follows the guide. The edits apply to oauth2-proxy's flags.
func startSSO(t *testing.T, prefix string, edits ...string) sso {
	program := findOAuth2Proxy(t)
	s := sso{deployment: newDeployment(t, prefix), provider: startProvider(t)}
	s.writeAccessFile()
	s.console = s.startConsole(documented(t, guide, consoleWithAccess) + " --record sqlite:history.db")
	flags := edit(t, documented(t, guide, `(?m)^ +oauth2-proxy( --(?:.*\\\n)*.*)$`), edits...)
	s.env = append(s.env, "OAUTH2_PROXY_CLIENT_SECRET=secret", "OAUTH2_PROXY_COOKIE_SECRET="+strings.Repeat("0f", 16))
	s.start("oauth2-proxy", program+s.localize(edit(t, flags, "https://login.example.com", s.provider.url)), listening(s.oauthAddr))
	s.startNginx("proxy_pass http://127.0.0.1:8700;", documented(t, guide, `(proxy_pass \S+:4180;)`))
	return s
}

// signIn opens the home page as a user, and returns the client and the response.
func (s sso) signIn(user account) (c client, code int, page string) {
	s.t.Helper()
	s.provider.next.Store(&user)
	c = s.newClient("127.0.0.1")
	code, page = c.send(s.url("/"), "")
	return c, code, page
}

// consoleCommands are the commands that query a console.
var consoleCommands = []string{"problems --console", "history --record", "stats --record"}

// lockctl runs one of consoleCommands against oauth2-proxy, because only browsers resolve publicName.
func (s sso) lockctl(command, token string) (code int, output string) {
	cmd := s.shell("LOCKCTL_CONSOLE_TOKEN=" + token + " lockctl " + command + " http://" + s.oauthAddr + s.prefix)
	out, _ := cmd.CombinedOutput() // the caller checks the exit code
	return cmd.ProcessState.ExitCode(), string(out)
}

var (
	ann = account{"ann@example.com", []string{"dev"}} // has a rule of her own
	bob = account{"bob@example.com", []string{"dev", "sre"}}
)

func TestOAuth2ProxyInBrowser(t *testing.T) {
	t.Parallel()
	for name, prefix := range prefixes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSSO(t, prefix)
			s.provider.next.Store(&bob)
			page := openTab(t, s.url("/locks"))
			page.waitForLive()
			page.waitForText(".visitor", bob.email)
			s.hold("deploy")
			page.breakLock("deploy")
			testwait.Eventually(t, "the console to record the backend's audit entry", func() bool {
				code, audit := s.lockctl("history --audit --record", apiToken)
				require.Zero(t, code, audit)
				return strings.Contains(audit, bob.email)
			})

			page.waitForLive()
			page.do(command(network.ClearBrowserCookies, cdp.Empty{}))
			s.console.Restart(t) // the page has to reconnect
			page.waitForText("#refused", "Reload the page to sign in again.")
			page.do(chromedp.Navigate(s.url("/")))
			page.waitForLive()
		})
	}
}

func TestOAuth2ProxyIdentifiesUsersAndTokens(t *testing.T) {
	t.Parallel()
	s := startSSO(t, "/locks")
	s.hold("deploy")

	c, code, _ := s.signIn(ann)
	require.Equal(t, http.StatusOK, code)
	backend := url.QueryEscape("sqlite locks.db")
	code, body := c.send(s.url("/api/act"), "do=break&name=deploy&backend="+backend, asOperator...)
	require.Equal(t, http.StatusForbidden, code)
	require.Contains(t, body, "You are authenticated as ann@example.com (groups: dev).")

	_, code, body = s.signIn(account{"cat@example.com", []string{"sales"}})
	require.Equal(t, http.StatusForbidden, code)
	require.Regexp(t, `User cat@example.com has no access.*\(sales\)`, body)

	many := account{"dan@example.com", []string{"sre"}}
	for range 200 {
		many.groups = append(many.groups, rand.Text())
	}
	_, code, _ = s.signIn(many)
	require.Equal(t, http.StatusOK, code, "the session cookie exceeds nginx's default buffer")

	anonymous := s.newClient("127.0.0.1")
	for _, path := range []string{"/api/objects", "/metrics"} {
		code, _ = anonymous.send(s.url(path), "", asOperator...)
		require.Equal(t, http.StatusUnauthorized, code, path)
		code, _ = anonymous.send("http://"+s.oauthAddr+s.prefix+path, "", asOperator...)
		require.Equal(t, http.StatusUnauthorized, code, "%s without nginx", path)
		code, _ = anonymous.send(s.url(path), "", "Authorization", "Bearer "+apiToken)
		require.Equal(t, http.StatusOK, code, path)
	}
	for _, path := range []string{"/socket?view=rows", "/diagnose?attempt=1"} {
		code, _ = anonymous.send(s.url(path), "")
		require.Equal(t, http.StatusUnauthorized, code, "%s must not start a login", path)
	}
	testwait.Eventually(t, "the console should finish starting", func() bool {
		code, _ := s.lockctl("problems --console", apiToken)
		return code != cmdutil.ExitUnavailable
	})
	for _, command := range consoleCommands {
		code, output := s.lockctl(command, apiToken)
		require.Zero(t, code, output)
		code, output = s.lockctl(command, "wrong")
		require.Equal(t, cmdutil.ExitDenied, code)
		require.Contains(t, output, "The API token is not valid.")
	}
}

func TestOAuth2ProxyMistakesAreExplained(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		edits []string
		user  account
		code  int
		want  string
	}{
		"opaque user":    {[]string{"--prefer-email-to-user", ""}, ann, http.StatusForbidden, "as ann@example.com, start oauth2-proxy with --prefer-email-to-user"},
		"no group scope": {[]string{" groups'", "'"}, bob, http.StatusForbidden, "The proxy sent no groups in X-Forwarded-Groups"},
		"no user header": {
			[]string{"--prefer-email-to-user", "--pass-user-headers=false --pass-basic-auth=false"}, bob, http.StatusUnauthorized,
			"The proxy sent no X-Forwarded-User header",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSSO(t, "/locks", test.edits...)
			_, code, page := s.signIn(test.user)
			require.Equal(t, test.code, code)
			require.Contains(t, page, test.want)
			s.awaitLog(test.want)
		})
	}
}

func TestCLIRecognizesOAuth2ProxyLogin(t *testing.T) {
	t.Parallel()
	closed := []string{"--skip-auth-route='^/locks/(api/|metrics$)'", ""}
	for want, edits := range map[string][]string{
		"/login, which is probably a login page": closed,
		"responded with a sign-in page":          append([]string{"--skip-provider-button", ""}, closed...),
	} {
		s := startSSO(t, "/locks", edits...)
		for _, command := range consoleCommands {
			code, output := s.lockctl(command, apiToken)
			require.Equal(t, cmdutil.ExitDenied, code, output)
			require.Contains(t, output, want)
		}
	}
}
