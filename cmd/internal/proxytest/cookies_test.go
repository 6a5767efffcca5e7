package proxytest

import (
	"crypto/rand"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestNginxPassesLargeCookies sends as much as the session of a user with about 200 groups. Unlike the test of
// sign-in, it needs no oauth2-proxy.
func TestNginxPassesLargeCookies(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, "/locks")
	d.writeAccessFile()
	d.startConsole(documented(t, guide, consoleWithAccess))
	d.startNginx()
	code, body := d.newClient("127.0.0.1").send(d.url("/api/objects"), "",
		"Authorization", "Bearer "+apiToken, "Cookie", "session="+strings.Repeat(rand.Text(), 1000))
	require.Equal(t, http.StatusOK, code, body)
}
