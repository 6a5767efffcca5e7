package console

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

func TestProblemsAreGroupedAndFiltered(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true,
		problems.Rule{ID: "long-hold", When: problems.Held, LongerThan: time.Millisecond, Severity: problems.Warning},
		problems.Rule{ID: "deadlock", When: problems.Deadlock, Severity: problems.Critical})
	f.hold(f.process("staging", "seed@db-2"), "a-slow")
	f.deadlock("prod", "billing/account", "ledger")
	f.await("sre", "/object?backend=prod&name=ledger", "Deadlock billing/account ledger")
	f.await("sre", "/", "(2) Overview", "Deadlock billing/account ledger prod", "Long hold a-slow staging Held")

	_, page := fetch(t, http.MethodGet, f.url+"/", userHeader("ann", "sre"))
	require.Equal(t, []string{`class="is-critical"`, `class="is-warning"`}, regexp.MustCompile(`class="is-\w+"`).FindAllString(page, -1))
	require.Equal(t, 4, strings.Count(page, `class="need"`), "each deadlocked lock is also held for too long")
	require.Contains(t, page, `href="/overview?backend=staging"`)

	for _, path := range []string{"/overview?backend=staging", "/problems?backend=staging", "/locks?cluster=staging", "/?cluster=staging"} {
		text := f.text("sre", path)
		require.Contains(t, text, "(1) ", path)
		require.Regexp(t, "Long hold a-slow|a-slow Long hold", text, path)
		require.NotContains(t, text, "ledger", path)
	}
	require.NotContains(t, f.text("sre", "/object?backend=staging&name=a-slow"), "Deadlock")
	text := f.await("billing", "/", "(1) Overview", "Deadlock billing/account", "The cycle includes locks that you may not see.")
	require.NotContains(t, text, "ledger")
	require.NotContains(t, text, "staging")
}

func TestListStaysAtItsOldURLs(t *testing.T) {
	t.Parallel()
	_, url, _ := startWithLocks(t)
	for _, query := range []string{"q=daily", "kind=mutex", "cluster=etcd", "sort=-held", "show=all"} {
		_, page := get(t, url+"/?"+query)
		require.Contains(t, listedNames(page), "jobs/daily", query)
	}
}

func TestUnloadedBackendHasNoFigures(t *testing.T) {
	t.Parallel()
	c := must(New([]Backend{{Name: "down", Client: newWatchClient(t, newFakeStore("etcd"))}}, nil))
	t.Cleanup(c.model.Close)
	text := func(path string) string {
		response := httptest.NewRecorder()
		c.ServeHTTP(response, requestAs("", path))
		return textOf(response.Body.String())
	}
	require.Contains(t, text("/"), "Locks held unknown Lock waiters unknown")
	for _, kind := range recipes.Kinds() {
		page := text("/object?backend=down&name=x&kind=" + string(kind))
		require.Contains(t, page, "is unknown. It will appear here", kind)
		require.NotRegexp(t, `free|empty|exists| 0 `, page, kind)
	}
	c.watchers[0].Synced()
	require.Contains(t, text("/"), "Locks held 0 Lock waiters 0")
}
