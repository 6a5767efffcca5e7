package console

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDenialNamesGranteesOnlyForVisibleObjects(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithAccess(t)
	bob := userHeader("bob", "billing")
	for _, path := range []string{"/object?", "/lock?"} {
		response, body := fetch(t, http.MethodGet, url+path+"backend=etcd&name=jobs/daily", bob)
		require.Equal(t, http.StatusForbidden, response.code, path)
		require.NotRegexp(t, `granted to|\bsre\b|auditors`, body, path)
	}
	_, body := fetch(t, http.MethodGet, url+"/item?id=1&backend=etcd&name=billing/mail", bob)
	require.Contains(t, body, "which is granted to: sre.")
}

func TestBasePathIsExplainedBeforeAuthentication(t *testing.T) {
	t.Parallel()
	_, url, _ := startSynced(t, &Options{BasePath: "/locks", Access: parsePolicy("rules: [{groups: sre, may: all}]")})
	for _, path := range []string{"/", "/healthz", "/api/problems", "/locksmith"} {
		response, body := get(t, url+path)
		require.Equal(t, http.StatusNotFound, response.code, path)
		require.Contains(t, body, "paths start with /locks/", path)
	}
	for _, path := range []string{"/locks", "/locks/", "/locks/api/problems", "/locks/unknown"} {
		response, _ := get(t, url+path)
		require.Equal(t, http.StatusUnauthorized, response.code, path)
	}
}
