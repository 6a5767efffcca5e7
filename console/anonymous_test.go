package console

import (
	"encoding/json"
	"html"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestAllowChangesServesOnlyLocalRequests(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true, AllowedHosts: []string{"locks.example.com"}})
	must(operate.New(s.client).SetValue(t.Context(), "smtp", json.RawMessage(`"hunter2"`), nil, ""))
	s.waitForObject(recipes.KindRegister, "smtp", hasState)
	address := s.url + "/object?backend=mem&kind=register&name=smtp"
	form := url.Values{"do": {"freeze"}, "backend": {"mem"}, "name": {"deploy"}, "reason": {"audit"}}
	for _, name := range []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"} {
		_, page := fetch(t, http.MethodGet, address, http.Header{name: {"203.0.113.9"}})
		require.NotContains(t, page, "hunter2", name)
		response, page := s.postForm("/api/act", form, name, "203.0.113.9")
		require.Equal(t, http.StatusForbidden, response.code, name)
		require.Contains(t, page, "--allow-changes does not apply")
	}
	_, page := fetch(t, http.MethodGet, address, http.Header{"Host": {"locks.example.com"}})
	require.Contains(t, html.UnescapeString(page), "Stored values are hidden. To show them, start the console with --show-values")
	require.Empty(t, must(s.client.Freezes(t.Context())))

	_, page = get(t, address)
	require.Contains(t, page, "hunter2")
	require.NotContains(t, page, "are hidden")
	response, page := s.postForm("/api/act", form)
	require.Equal(t, http.StatusOK, response.code, page)
}

func TestShowValuesPermitsNoActions(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{ShowValues: true})
	response, page := s.postForm("/api/act", url.Values{"do": {"freeze"}, "backend": {"mem"}, "name": {"deploy"}, "reason": {"audit"}})
	require.Equal(t, http.StatusForbidden, response.code, page)
}

// The rules are evaluated on redacted objects.
func TestSkippedRunsAreAProblem(t *testing.T) {
	t.Parallel()
	now := time.Now().UTC().Format(time.RFC3339)
	_, base, _ := startSynced(t, nil, putValue(driver.SpaceJob, "nightly", 1,
		`{"schedule":"CRON_TZ=UTC 0 3 * * *","settled":"`+now+`","skipped":{"latest":"`+now+`","count":1,"at":"`+now+`"}}`, appOn("web-1")))
	eventually(t, "the problem should be reported", func() bool {
		return slices.ContainsFunc(getJSON[Problems](t, base+"/api/problems", nil).Problems, func(p problems.Problem) bool { return p.Rule == "job-skipped" })
	})
}
