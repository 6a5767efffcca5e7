package k8s_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"
	clientcmd "k8s.io/client-go/tools/clientcmd/api"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

// account creates a service account whose Role has the given rule for Leases, and returns its configuration.
func (c *cluster) account(t *testing.T, name, rule string) *rest.Config {
	t.Helper()
	c.Grant(t, c.namespace, name, "{apiGroups: [coordination.k8s.io], resources: [leases], "+rule+"}")
	return c.Config(c.Addr, c.Token(t, c.namespace, name))
}

func testMinimalRolesSuffice(t *testing.T, c *cluster) {
	polling := leasetest.Options{TTL: time.Hour, Poll: 20 * time.Millisecond}
	c.createLease(t, "name: one-lease", "")
	for name, rule := range map[string]string{
		"as-client-go": "verbs: [get, create, update]", "one-lease": "verbs: [get, update], resourceNames: [one-lease]",
	} {
		config := c.account(t, name, rule)
		hold := lock(t, c.client(t, config, polling), name)
		waiter := locktest.Async(testContext(t), mutex(t, c.client(t, config, polling), name).Lock)
		locktest.Unlock(t, hold)
		require.NoError(t, waiter.Wait(t).Err, name)
	}
	reader := c.client(t, c.account(t, "reader", "verbs: [get, list]"), noTimers)
	all, err := reader.Objects(testContext(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, all, 2)
	require.ErrorIs(t, reader.Break(testContext(t), all[0].Name, all[0].Entries[0]), recipes.ErrDenied)
	_, err = mutex(t, reader, "x").Lock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.ErrorContains(t, err, `cannot create resource "leases"`)
}

// testWaiterSurvivesServerRestart lets a waiter poll a restarted server that has not loaded its Roles yet.
func testWaiterSurvivesServerRestart(t *testing.T, c *cluster) {
	hold := lock(t, c.client(t, c.admin(), noTimers), "x")
	client := c.client(t, c.account(t, "app", `verbs: ["*"]`), leasetest.Options{TTL: time.Hour, Poll: 5 * time.Millisecond})
	waiter := locktest.Async(t.Context(), mutex(t, client, "x").Lock)
	c.Restart(t)
	locktest.Unlock(t, hold)
	require.NoError(t, waiter.Wait(t).Err)
}

// testCredentialPluginRecovers uses an exec credential plugin, as cloud clusters do. The plugin first hangs, and then
// returns a revoked token.
func testCredentialPluginRecovers(t *testing.T, c *cluster) {
	dir := t.TempDir()
	config := c.Config(c.Addr, "")
	config.ExecProvider = &clientcmd.ExecConfig{
		APIVersion: "client.authentication.k8s.io/v1", InteractiveMode: clientcmd.NeverExecInteractiveMode,
		Command: "sh", Args: []string{"-c", `
			while [ -d "$0" ] && [ ! -e "$0/go" ]; do sleep 0.02; done
			mkdir "$0/once" 2>/dev/null && set revoked
			echo '{"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", "status": {"token": "'$1'"}}'`,
			dir, kubeserver.AdminToken},
	}
	client := c.client(t, config, noTimers)
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := client.Inspect(short, "x")
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go"), nil, 0o600))
	lock(t, client, "x")
}

func testDialErrors(t *testing.T, c *cluster) {
	unusedAddr, err := freeport.Addr()
	require.NoError(t, err)
	for url, want := range map[string]struct {
		kind error
		text string
	}{
		"k8s:team":                               {recipes.ErrInvalid, "must begin with k8s://"},
		"k8s://127.0.0.1:6443/team":              {recipes.ErrInvalid, "must have the form k8s://namespace"},
		"k8s://team?kubeconfig=/no/such":         {recipes.ErrInvalid, "no such file"},
		"k8s://team?kubeconfig=/dev/null":        {recipes.ErrInvalid, "does not specify a cluster"},
		c.url + "&context=other":                 {recipes.ErrInvalid, "other"},
		c.url + "&ttl=15":                        {recipes.ErrInvalid, "invalid ttl"},
		c.url + "&table=x":                       {recipes.ErrInvalid, "valid parameters are ttl, poll, kubeconfig, context"},
		c.Server.URL(t, c.Addr, "a.b"):           {recipes.ErrInvalid, "must consist of at most 63"},
		c.Server.URL(t, unusedAddr, c.namespace): {recipes.ErrUnavailable, "connection refused"},

		"k8s://?kubeconfig=" + c.Kubeconfig(t, c.Addr, "wrong"): {recipes.ErrDenied, "credentials are invalid"},
	} {
		_, err := k8s.Dial(testContext(t), url, &k8s.Options{Lease: leasetest.Options{}.Lease()})
		require.ErrorIs(t, err, want.kind, url)
		require.ErrorContains(t, err, want.text)
	}
	missing := &cluster{Server: c.Server, namespace: "missing"}
	_, err = mutex(t, missing.client(t, c.admin(), noTimers), "x").Lock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, `"missing" not found`)

	proxy := httptest.NewServer(http.NotFoundHandler())
	defer proxy.Close()
	_, err = c.client(t, &rest.Config{Host: proxy.URL}, noTimers).Inspect(testContext(t), "x")
	require.ErrorIs(t, err, recipes.ErrUnavailable, "a proxy's 404 must not count as a free lock")
}
