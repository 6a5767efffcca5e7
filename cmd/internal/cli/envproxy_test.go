package cli

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// TestProxyVariableIsNamed uses subprocesses, because the libraries read the variables only once.
func TestProxyVariableIsNamed(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "<html>blocked by policy</html>", http.StatusForbidden)
	}))
	defer proxy.Close()
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	_, port, err := net.SplitHostPort(server.Listener.Addr().String())
	require.NoError(t, err)
	target := "0.0.0.0:" + port // reaches the server, but is not exempt from proxies as loopback addresses are
	kubeconfig := filepath.Join(t.TempDir(), "config")
	require.NoError(t, os.WriteFile(kubeconfig, []byte(`{apiVersion: v1, kind: Config, current-context: c, users: [{name: c, user: {token: t}}],
contexts: [{name: c, context: {cluster: c, user: c}}], clusters: [{name: c, cluster: {server: "https://`+target+`"}}]}`), 0o600))

	var wg sync.WaitGroup // each case can take the whole connect timeout
	defer wg.Wait()
	for _, c := range []struct {
		variable, backend string
		more              string // another variable
		direct            bool
	}{
		{variable: "HTTPS_PROXY", backend: "etcd://" + target},
		{variable: "https_proxy", backend: "k8s://default?kubeconfig=" + kubeconfig},
		{variable: "HTTP_PROXY", backend: "dynamodb://us-east-1/locks?endpoint=http://" + target},
		{variable: "HTTPS_PROXY", backend: "dynamodb://us-east-1/locks", more: "AWS_ENDPOINT_URL=https://" + target},
		{variable: "HTTPS_PROXY", backend: "etcd://" + target, more: "NO_PROXY=0.0.0.0", direct: true},
		{variable: "HTTPS_PROXY", backend: "dynamodb://us-east-1/locks?endpoint=http://" + target, direct: true},
		{variable: "HTTPS_PROXY", backend: "redis://" + target, direct: true},
	} {
		cmd := lockctlCommand(t, c.backend, "ls")
		cmd.Env = []string{
			"LOCKCTL_BACKEND=" + c.backend, c.variable + "=http://ann:s3cret@" + proxy.Listener.Addr().String(), "PATH=" + os.Getenv("PATH"),
			"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test", "AWS_EC2_METADATA_DISABLED=true",
			"AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
		}
		cmd.Env = append(cmd.Env, strings.Fields(c.more)...)
		wg.Go(func() {
			out, err := cmd.CombinedOutput()
			if !assert.True(t, errors.As(err, new(*exec.ExitError)), "%v: %v", c, err) {
				return
			}
			assert.Equal(t, cmdutil.ExitUnavailable, cmd.ProcessState.ExitCode(), c)
			assert.NotContains(t, string(out), "s3cret")
			assert.NotContains(t, string(out), "<html>")
			hint := c.variable + " sends the connection through the proxy at " + proxy.Listener.Addr().String() + ": to connect directly, add 0.0.0.0 to NO_PROXY\n"
			assert.Equal(t, !c.direct, strings.HasSuffix(string(out), hint), "%v: %s", c, out)
		})
	}
}
