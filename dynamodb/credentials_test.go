package dynamodb_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	neturl "net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// TestRotatedCredentialsAreReloaded replaces the credentials file while a lock is held. dynalite accepts any
// credentials, so a proxy rejects all but the current ones.
func TestRotatedCredentialsAreReloaded(t *testing.T) {
	target, err := neturl.Parse("http://" + dynaserver.Start(t).Addr())
	require.NoError(t, err)
	var key atomic.Value
	forward := httputil.NewSingleHostReverseProxy(target)
	proxyServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "Credential="+key.Load().(string)+"/") {
			w.Header().Set("Content-Type", "application/x-amz-json-1.0")
			w.WriteHeader(http.StatusBadRequest)
			_, _ = io.WriteString(w, `{"__type":"com.amazon.coral.service#ExpiredTokenException","message":"The security token included in the request is expired"}`)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxyServer.Close)

	file := filepath.Join(t.TempDir(), "credentials")
	renew := func(id string) {
		require.NoError(t, os.WriteFile(file, []byte("[default]\naws_access_key_id = "+id+"\naws_secret_access_key = secret\n"), 0o600))
		key.Store(id)
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	renew("MONDAY")
	h := lock(t, dial(t, "dynamodb://eu-west-1/locks?endpoint="+neturl.QueryEscape(proxyServer.URL)), "job")
	renew("TUESDAY")
	require.NoError(t, h.Unlock(testwait.Context(t)))
}
