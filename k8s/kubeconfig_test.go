package k8s_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
)

// kubeconfig returns a kubeconfig with the given YAML fields for its cluster and user.
func kubeconfig(cluster, user string) string {
	return `{apiVersion: v1, kind: Config, current-context: a, contexts: [{name: a, context: {cluster: a, user: a}}],
  clusters: [{name: a, cluster: {` + cluster + `}}], users: [{name: a, user: {` + user + `}}]}`
}

func writeFile(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func (c *cluster) fields(addr string) string {
	return fmt.Sprintf("server: 'https://%s', certificate-authority: %q", addr, c.CA)
}

func (c *cluster) dial(t *testing.T, kubeconfig string, timeout time.Duration) (*recipes.LeaseClient, error) {
	opts := &k8s.Options{Lease: noTimers.Lease()}
	opts.Lease.Client.ConnectTimeout = timeout
	client, err := k8s.Dial(t.Context(), "k8s://"+c.namespace+"?kubeconfig="+writeFile(t, kubeconfig), opts)
	if err == nil {
		t.Cleanup(func() { require.NoError(t, client.Close()) })
	}
	return client, err
}

// startTunnel starts an HTTP proxy that connects every client to target, and returns the proxy's URL.
func startTunnel(t *testing.T, target string) string {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		server, err := net.Dial("tcp", target)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		client, _, _ := http.NewResponseController(w).Hijack()
		defer client.Close()
		_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		var wg sync.WaitGroup
		wg.Go(func() { _, _ = io.Copy(client, server) })
		_, _ = io.Copy(server, client)
		server.Close()
		wg.Wait()
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

func testKubeconfigs(t *testing.T, c *cluster) {
	plugin := func(command, script string) string {
		return fmt.Sprintf("exec: {apiVersion: client.authentication.k8s.io/v1, interactiveMode: Never, command: %s, args: [-c, %q]}", command, script)
	}
	const login = `echo '{"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", "status": {"token": "` + kubeserver.AdminToken + `"}}'`
	direct, admin := c.fields(c.Addr), "token: "+kubeserver.AdminToken
	for name, test := range map[string]struct {
		cluster, user string
		kind          error
		text          string
	}{
		"proxy":      {cluster: c.fields("127.0.0.1:1") + ", proxy-url: '" + startTunnel(t, c.Addr) + "'", user: admin},
		"plugin":     {cluster: direct, user: plugin("sh", login)},
		"token-file": {cluster: direct, user: "tokenFile: " + writeFile(t, kubeserver.AdminToken+"\n")},

		"bad-proxy":      {direct + ", proxy-url: 'ftp://user:secret@127.0.0.1:1'", admin, recipes.ErrInvalid, "proxy-url"},
		"dead-proxy":     {direct + ", proxy-url: 'http://user:secret@127.0.0.1:1'", admin, recipes.ErrUnavailable, "proxyconnect"},
		"dead-server":    {c.fields("127.0.0.1:1"), plugin("sh", login), recipes.ErrUnavailable, "connection refused"},
		"missing-plugin": {direct, plugin("no-such-plugin", ""), recipes.ErrDenied, `credential plugin "no-such-plugin" failed`},
		"logged-out":     {direct, plugin("sh", "exit 3"), recipes.ErrDenied, "exit code 3"},
		"oidc":           {direct, "auth-provider: {name: oidc}", recipes.ErrInvalid, `import _ "k8s.io/client-go/plugin/pkg/client/auth/oidc"`},
		"gcp":            {direct, "auth-provider: {name: gcp}", recipes.ErrInvalid, "gke-gcloud-auth-plugin"},
	} {
		client, err := c.dial(t, kubeconfig(test.cluster, test.user), time.Minute)
		require.ErrorIs(t, err, test.kind, name)
		if err == nil {
			locktest.Unlock(t, lock(t, client, name))
			continue
		}
		require.ErrorContains(t, err, test.text)
		require.NotContains(t, err.Error(), "secret")
		require.NotContains(t, err.Error(), "\n")
	}
	_, err := c.dial(t, kubeconfig(direct, plugin("sh", "while [ -d "+t.TempDir()+" ]; do sleep 0.02; done")), 100*time.Millisecond)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorContains(t, err, `waiting for the credential plugin "sh"`)
}

// testRotatedTokenFile starts with a token that the server rejects, like one that has been revoked.
func testRotatedTokenFile(t *testing.T, c *cluster) {
	config := c.Config(c.Addr, "")
	config.BearerTokenFile = writeFile(t, "revoked")
	client := c.client(t, config, noTimers)
	_, err := client.Inspect(testContext(t), "x")
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.NoError(t, os.WriteFile(config.BearerTokenFile, []byte(kubeserver.AdminToken+"\n"), 0o600))
	lock(t, client, "x")
}

// testKubeconfigList splits a kubeconfig into files. As in kubectl, missing files are skipped and the first value wins.
func testKubeconfigList(t *testing.T, c *cluster) {
	t.Setenv("KUBECONFIG", strings.Join([]string{
		filepath.Join(t.TempDir(), "missing"),
		writeFile(t, "{current-context: b, contexts: [{name: b, context: {cluster: a, user: b, namespace: "+c.namespace+"}}]}"),
		writeFile(t, "users: [{name: b, user: {token: "+kubeserver.AdminToken+"}}]"),
		writeFile(t, kubeconfig(c.fields(c.Addr), "token: wrong")),
	}, string(filepath.ListSeparator)))
	client, err := k8s.Dial(testContext(t), "k8s://", &k8s.Options{Lease: noTimers.Lease()})
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	lock(t, client, "x")
	require.Equal(t, c.namespace, c.lease(t, "x").Namespace)
	_, err = k8s.Dial(testContext(t), "k8s://?context=a", &k8s.Options{Lease: noTimers.Lease()})
	require.ErrorIs(t, err, recipes.ErrDenied)
}
