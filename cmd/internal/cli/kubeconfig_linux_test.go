package cli

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
)

// testOIDCKubeconfig uses a service account's token as the ID token, because the API server already trusts its issuer.
func testOIDCKubeconfig(t *testing.T, server *kubeserver.Server) {
	n := newNamespace(t, server)
	valid := n.Token(t, n.name, "lockctl")
	expired := "e30." + base64.RawURLEncoding.EncodeToString([]byte(`{"exp": 1}`)) + ".e30"
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.Method == http.MethodGet:
			fmt.Fprintf(w, `{"token_endpoint": "http://%s/token"}`, r.Host)
		case r.FormValue("refresh_token") == "current":
			fmt.Fprintf(w, `{"access_token": "x", "id_token": %q, "refresh_token": "next"}`, valid)
		default:
			http.Error(w, `{"error": "invalid_grant"}`, http.StatusBadRequest)
		}
	}))
	defer issuer.Close()
	for _, test := range []struct {
		idToken, refreshToken string
		code                  int
		stderr, saved         string
	}{
		{valid, "", cmdutil.ExitOK, "", valid},
		{expired, "current", cmdutil.ExitOK, "", "refresh-token: next"}, // kubectl needs the new refresh token too
		{expired, "revoked", cmdutil.ExitDenied, `the auth provider "oidc" failed`, expired},
	} {
		file := n.Kubeconfig(t, n.Addr, "TOKEN")
		user := fmt.Sprintf("auth-provider: {name: oidc, config: {idp-issuer-url: %q, client-id: x, id-token: %q, refresh-token: %q}}",
			issuer.URL, test.idToken, test.refreshToken)
		require.NoError(t, os.WriteFile(file, []byte(strings.Replace(readIfExists(file), "token: TOKEN", user, 1)), 0o600))
		code, stderr := runSubprocess(t, "k8s://"+n.name+"?kubeconfig="+file, "hold", "x", "--", "true")
		require.Equal(t, test.code, code, stderr)
		require.Contains(t, stderr, test.stderr)
		require.Contains(t, readIfExists(file), test.saved)
	}
}
