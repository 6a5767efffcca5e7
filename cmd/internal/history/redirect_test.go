package history

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRedirectsKeepCredentialsOnTheirServer(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		from, to string
		follow   bool
	}{
		{"https://ops.test", "https://OPS.test/locks", true},
		{"http://ops.test", "https://ops.test", true},
		{"https://ops.test", "http://ops.test", false},
		{"https://ops.test", "https://ops.test:8443", false},
		{"https://ops.test", "https://login.ops.test", false},
		{"http://ops.test", "https://other.test", false},
	} {
		from := httptest.NewRequest(http.MethodGet, test.from+"/api/stats", nil)
		to := httptest.NewRequest(http.MethodGet, test.to+"/api/stats", nil)
		for _, c := range []consoleClient{{base: &url.URL{}, token: "t"}, {base: &url.URL{User: url.UserPassword("ann", "p")}}} {
			require.Equal(t, test.follow, c.checkRedirect(to, []*http.Request{from}) == nil, "%+v", test)
		}
	}
}
