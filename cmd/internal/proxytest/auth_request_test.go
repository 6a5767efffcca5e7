package proxytest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

const limitGuide = "../../../docs/guides/rate-limiting.md"

// startLimitedService runs the documented nginx, with the given edits, in front of a service that echoes request bodies. Each key
// has two tokens. It returns the console.
func (d *deployment) startLimitedService(edits ...string) *testserver.Server {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) }))
	d.t.Cleanup(service.Close)
	d.write("nginx.token", apiToken)
	d.write("access.yml", "{tokens: [{name: nginx, file: nginx.token}], rules: [{users: nginx, names: api, may: take}]}")
	console := d.startConsole("lockctl console --lock-api --access access.yml")
	d.run(edit(d.t, documented(d.t, limitGuide, "`(lockctl limit set api .*?)`"), "100/s", "1/h", "200", "2"))
	d.runNginx(edit(d.t, documented(d.t, limitGuide, "(?s)```nginx\n(.*?)```"), append(edits,
		"listen 8080", "listen 127.0.0.1:"+d.port, "http://127.0.0.1:3000", service.URL, "TOKEN", apiToken)...))
	return console
}

// callAs posts to the service from a page of another origin. It returns the status and the Retry-After header.
func (d *deployment) callAs(tenant string) (status, retryAfter int) {
	d.t.Helper()
	request := must(http.NewRequest(http.MethodPost, "http://127.0.0.1:"+d.port+"/orders?name=x", strings.NewReader("an order")))
	request.Header = http.Header{"X-Tenant": {tenant}, "Origin": {"https://shop.test"}}
	response, err := d.newClient("127.0.0.1").Do(request)
	require.NoError(d.t, err)
	defer response.Body.Close()
	require.Equal(d.t, response.StatusCode == http.StatusOK, string(must(io.ReadAll(response.Body))) == "an order")
	retryAfter, _ = strconv.Atoi(response.Header.Get("Retry-After"))
	return response.StatusCode, retryAfter
}

func (d *deployment) statusesAs(tenants ...string) (statuses []int) {
	d.t.Helper()
	for _, tenant := range tenants {
		status, _ := d.callAs(tenant)
		statuses = append(statuses, status)
	}
	return statuses
}

func TestAuthRequestAsDocumented(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, "")
	console := d.startLimitedService()
	require.Equal(t, []int{200, 200, 429, 200}, d.statusesAs("ann", "ann", "ann", "bob"))
	_, retryAfter := d.callAs("ann")
	require.InDelta(t, 3600, retryAfter, 600)
	require.Equal(t, []int{200, 200, 429, 429, 429}, d.statusesAs(`eve", "tokens": "2`, `\`, "", "\xff", strings.Repeat("x", 2000)),
		"these keys share the address's budget")

	d.write("nginx.token", "revoked")
	testwait.Eventually(t, "the revocation", func() bool { return d.statusesAs("ann")[0] == http.StatusServiceUnavailable })
	console.Stop(t)
	require.Equal(t, []int{503}, d.statusesAs("carl"))
}

func TestAuthRequestFailsOpen(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, "")
	console := d.startLimitedService("@undecided { return 503; }", "@undecided { return 204; }")
	require.Equal(t, []int{200, 200, 429}, d.statusesAs("ann", "ann", "ann"))
	console.Stop(t)
	require.Equal(t, []int{200}, d.statusesAs("ann"))
}
