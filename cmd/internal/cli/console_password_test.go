package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func TestConsoleBehindBasicAuthentication(t *testing.T) {
	t.Parallel()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("WWW-Authenticate", `Basic realm="ops"`)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	t.Cleanup(proxy.Close)
	address := strings.Replace(proxy.URL, "//", "//ann:hunter2@", 1)
	for token, want := range map[string]string{"": "rejected the user name or password", "t0k": "unset LOCKCTL_CONSOLE_TOKEN"} {
		code, _, stderr := run(t, []string{"LOCKCTL_CONSOLE=" + address, "LOCKCTL_CONSOLE_TOKEN=" + token}, "problems")
		require.Equal(t, cmdutil.ExitDenied, code, stderr)
		require.Contains(t, stderr, want)
		require.NotContains(t, stderr, "hunter2")
	}
}
