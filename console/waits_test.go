package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// deadlock makes two processes each hold one of the locks and wait for the other.
func (f testFleet) deadlock(backend, a, b string) *recipes.Hold {
	first, second := f.process(backend, "transfer@app-1"), f.process(backend, "refund@app-2")
	holdsA, holdsB := f.hold(first, a), f.hold(second, b)
	f.wait(holdsA.Context(), first, b)
	f.wait(holdsB.Context(), second, a)
	return holdsA
}

func TestWaitGraph(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true)
	require.Contains(t, f.text("sre", "/waits"), "Nobody is waiting for a lock.")

	f.hold(f.process("prod", "migrate@db-1"), "schema")
	middle := f.process("prod", "deploy@ci-3")
	f.wait(f.hold(middle, "billing/deploy").Context(), middle, "schema")
	for i := range 12 {
		f.wait(t.Context(), f.process("prod", fmt.Sprint("hotfix@ci-", i)), "billing/deploy")
	}
	f.hold(f.process("staging", "seed@db-2"), "small")
	f.wait(t.Context(), f.process("staging", "test@ci-9"), "small")
	f.deadlock("prod", "billing/account", "ledger")

	text := f.await("sre", "/waits", "Deadlock:", "schema is held by migrate on db-1 prod blocks 13", "small is held by seed on db-2 staging blocks 1")
	require.Contains(t, text, "deploy on ci-3 has waited while it holds billing/deploy blocks 12")
	require.Contains(t, text, "transfer on app-1 holds billing/account and waits for ledger")
	require.Contains(t, text, "refund on app-2 holds ledger and waits for billing/account")
	require.Equal(t, 1, strings.Count(text, "Deadlock:"))
	require.Equal(t, 1, strings.Count(text, "deploy on ci-3 has waited"), "a nested wait and its entry are one waiter")
	require.Equal(t, 10, strings.Count(text, "hotfix"))
	require.Contains(t, text, "and 2 more")
	require.IsIncreasing(t, []int{strings.Index(text, "Deadlock:"), strings.Index(text, "schema"), strings.Index(text, "small")})

	text = f.text("sre", "/waits?backend=staging")
	require.Contains(t, text, "small is held by seed on db-2 blocks 1")
	require.NotContains(t, text, "schema")

	text = f.await("billing", "/waits", "billing/deploy is held by deploy on ci-3 blocks 12", "billing/account is held by transfer")
	for _, hidden := range []string{"schema", "migrate", "ledger", "small"} {
		require.NotContains(t, text, hidden)
	}
}

func TestWaitGraphOmitsWaitsByDesign(t *testing.T) {
	t.Parallel()
	f := startFleet(t, false)
	f.campaign("leader@web-1", "boss")
	f.campaign("follower@web-2", "boss")
	f.await("", "/host?name=web-2", "boss")
	require.Contains(t, f.await("", "/host?name=web-1", "boss"), "election")
	require.Contains(t, f.text("", "/waits"), "Nobody is waiting for a lock.")
}

func TestBrowserWaitGraphFollowsChanges(t *testing.T) {
	t.Parallel()
	f := startFleet(t, false)
	page := startBrowser(t).openTab()
	page.openLive(f.url + "/waits")
	hold := f.deadlock("prod", "a", "b")
	page.waitFor("document.querySelectorAll('.deadlocked .cycle li').length === 2")
	page.waitFor("document.title === '(1) Wait graph · lockctl'")
	page.checkAccessibility()
	require.NoError(t, hold.Unlock(t.Context()))
	page.waitFor("!document.querySelector('.chain') && document.title === 'Wait graph · lockctl'")
}

func TestWaitGraphMarksPartlyVisibleDeadlock(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true, problems.Rule{ID: "deadlock", When: problems.Deadlock, Severity: problems.Critical})
	f.deadlock("prod", "billing/account", "ledger")
	require.NotContains(t, f.await("billing", "/waits", "Deadlock: the cycle includes locks that you may not see"), "ledger")
	require.NotContains(t, f.await("sre", "/waits", "waits for ledger"), "may not see")
}
