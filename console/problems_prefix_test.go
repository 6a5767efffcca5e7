package console

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProblemsAPIRefusesHiddenPrefix(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithAccess(t)
	for prefix, want := range map[string]int{"": 200, "bill": 200, "billing/eu/": 200, "jobs/": 403} {
		response, body := fetch(t, http.MethodGet, url+"/api/problems?prefix="+prefix, userHeader("bob", "billing"))
		require.Equal(t, want, response.code, "%s: %s", prefix, body)
		response, _ = fetch(t, http.MethodGet, url+"/api/problems?prefix="+prefix, userHeader("ann", "auditors"))
		require.Equal(t, http.StatusOK, response.code, prefix)
	}
}

func TestActionAPIDeniesHiddenObjectWithJSON(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithAccess(t)
	response, body := fetch(t, http.MethodPost, url+"/api/act?do=break&backend=etcd&name=jobs/daily", userHeader("bob", "billing"))
	require.Equal(t, http.StatusForbidden, response.code)
	require.JSONEq(t, `{"error": "denied", "message": "You do not have permission to see this object. `+
		`This requires the “see” permission. You are authenticated as bob (groups: billing)."}`, body)
}

func TestUnexpectedPathPrefixIsExplained(t *testing.T) {
	t.Parallel()
	_, url, _ := startSynced(t, nil)
	response, body := get(t, url+"/locks/api/problems")
	require.Equal(t, http.StatusNotFound, response.code)
	require.Contains(t, response.header.Get("Content-Type"), "text/plain")
	require.Contains(t, body, "The console's API is at /api/")
}
