package console

import (
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/problems"
)

func TestBrowserNamesTheRootOfBlockedDeploys(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	rule := problems.Rule{ID: "slow-deploy", When: problems.Waiting, LongerThan: time.Second, Severity: problems.Warning, Names: []string{"deploy/"}}
	onRealStores(t, func(t *testing.T, s realStore) {
		f, network := testFleet{fixture: s.fixture}, s.newLink()
		f.hold(s.processVia(network.Addr(), "migrate@db-1", quiet.TTL), "db/schema")
		network.Stall(faultlink.Both)
		defer network.Resume() // lets the client close promptly
		api, web := s.process("deploy-api@ci-1"), s.process("deploy-web@ci-2")
		deployingAPI, deployingWeb := f.hold(api, "deploy/api"), f.hold(web, "deploy/web")
		migrated := make(chan struct{})
		go func() {
			defer close(migrated)
			_, _ = must(api.Mutex("db/schema", nil)).Lock(deployingAPI.Context()) // fails only if the test does
		}()
		f.wait(deployingWeb.Context(), web, "deploy/api")
		f.wait(t.Context(), s.process("hotfix@ci-3"), "deploy/web")

		page := s.openOverview()
		page.do(chromedp.EmulateViewport(390, 844))
		page.waitFor(needsText + `.match(/Blocked by db.schema, which is held by migrate on db-1/g)?.length === 2`)
		require.Equal(t, "true", page.eval("String(document.querySelector('#needs .root').getBoundingClientRect().bottom < innerHeight)"))
		page.checkAccessibility()

		blocked := startBrowser(t).openTab()
		blocked.openLive(s.url + lockPages("prod", "deploy/web")[0])
		blocked.waitFor(`/Root cause: db.schema is held by migrate.*did not answer a probe.*The holder of this lock is alive/s.test(document.body.innerText)`)
		blocked.checkAccessibility()

		page.click("#needs .root")
		page.waitFor(isLive + " && document.querySelector('#blockers')?.innerText.includes('The holder is not responding.')")
		page.checkAccessibility()
		page.click("a[href*='do=break']")
		page.waitFor("document.querySelector('#typed') && document.querySelector('.blockers').innerText.includes('not responding')")
		page.checkAccessibility()
		page.eval(`document.querySelector('#now').value = 'true'`) // the holder's TTL outlasts the test
		page.typeInto("#typed", "db/schema")
		page.typeInto("#reason", "the migration hangs")
		page.click(".buttons button")
		testwait.Await(t, migrated, "the deployment to continue")
		blocked.waitFor(`document.querySelector('#blockers').innerText.includes('Root cause: deploy/api')`)
		require.NoError(t, deployingAPI.Context().Err())
		require.NoError(t, deployingWeb.Context().Err())
	}, rule)
}
