package proxytest

import (
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// The documented commands that start the console.
const (
	consoleBehindNginx = `(?m)^ +(lockctl console --allow-host .*)$`
	consoleWithAccess  = `(?m)^ +(lockctl console --access .*)$`
)

// prefixes are the documented path prefix, and none.
var prefixes = map[string]string{"with a prefix": "/locks", "at the root": ""}

func TestNginxAsDocumented(t *testing.T) {
	t.Parallel()
	for name, prefix := range prefixes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDeployment(t, prefix)
			console := d.startConsole(documented(t, guide, consoleBehindNginx))
			d.startNginx()
			// Unlike an allowed host name, an IP address works only if the Host header keeps its port.
			openTab(t, strings.Replace(d.url("/"), publicName, "127.0.0.1", 1)).waitForLive()

			page := openTab(t, d.url("/locks"))
			page.waitForLive()
			d.hold("deploy")
			page.waitForText("#rows", "deploy")
			require.NotContains(t, d.consoleLog(), "no live updates")

			page.waitForLive()
			require.NoError(t, console.Process().Signal(syscall.SIGTERM))
			page.waitForText("#refused", "responded with status 502")
			console.Restart(t)
			page.waitForLive()
		})
	}
}

func TestNginxMistakesAreExplained(t *testing.T) {
	t.Parallel()
	const (
		host       = "proxy_set_header Host $http_host;"
		forwarded  = "proxy_set_header X-Forwarded-Host $http_host;"
		upgrade    = "proxy_set_header Upgrade $http_upgrade;"
		connection = "proxy_set_header Connection upgrade;"
		location   = "location /locks/ {"
	)
	for name, test := range map[string]struct {
		edits []string
		flags string
		want  string
	}{
		"no Upgrade header":    {[]string{upgrade, ""}, "", "A proxy removed “Upgrade: websocket” from"},
		"no Connection header": {[]string{connection, ""}, "", "A proxy removed “Connection: upgrade” from"},
		"rewritten Host":       {[]string{host, "", forwarded, ""}, "", "If a proxy rewrites the Host header"},
		"Host without port":    {[]string{host, "proxy_set_header Host $host;", forwarded, ""}, "", "drops or changes the port"},
		"untrusted proxy":      {[]string{host, ""}, "", "ignored X-Forwarded-Host, because 127.0.0.1 is not in --trust-proxy"},
		"wrong forwarded host": {
			[]string{forwarded, "proxy_set_header X-Forwarded-Host $host;"}, " --trust-proxy 127.0.0.1", "from the proxy's X-Forwarded-Host header",
		},
		"refused by the proxy": {
			[]string{location, "location /locks/socket { return 403; }\n" + location}, "", "forward WebSocket connections to /locks/socket",
		},
		"replaced error pages": {
			[]string{upgrade, "proxy_intercept_errors on; error_page 400 =404 /missing;"}, "", "A proxy removed “Upgrade: websocket” from",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDeployment(t, "/locks")
			d.startConsole(documented(t, guide, consoleBehindNginx) + test.flags)
			d.startNginx(test.edits...)
			// An allowed host name would be accepted as the origin, whatever the proxy sends.
			page := openTab(t, strings.Replace(d.url("/"), publicName, "localhost", 1))
			page.waitForText("#refused", test.want)
			d.awaitLog(test.want)
			require.Equal(t, 1, strings.Count(d.consoleLog(), "no live updates"))
		})
	}
}

func TestNginxStripsThePrefix(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, "/locks")
	d.startConsole(documented(t, guide, consoleBehindNginx))
	d.startNginx("127.0.0.1:8700;", "127.0.0.1:8700/;")
	code, body := d.newClient("127.0.0.1").send(d.url("/"), "")
	require.Equal(t, http.StatusNotFound, code)
	require.Contains(t, body, "a proxy must not strip that prefix")
}

// TestTrustedNginxForwardsNoClaims checks that a client cannot choose its identity or its host through a trusted nginx.
func TestTrustedNginxForwardsNoClaims(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, "/locks")
	d.writeAccessFile()
	d.startConsole(documented(t, guide, consoleWithAccess))
	d.startNginx()
	c := d.newClient("127.0.0.1")
	code, body := c.send(d.url("/api/problems"), "", asOperator...)
	require.Equal(t, http.StatusUnauthorized, code)
	require.NotContains(t, body, "eve")
	code, _ = c.send(d.url("/api/problems"), "", "Authorization", "Bearer "+apiToken)
	require.Equal(t, http.StatusOK, code)
	code, body = c.send(d.url("/socket"), "", "Authorization", "Bearer "+apiToken, "Origin", "https://other.test", "X-Forwarded-Host", "other.test")
	require.Equal(t, http.StatusForbidden, code)
	require.Contains(t, body, "Cross-origin")
}
