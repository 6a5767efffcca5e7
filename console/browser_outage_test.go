package console

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	incidentTTL = 3 * time.Second // of the sessions that an incident ends
	needsText   = "document.querySelector('#needs').innerText"
)

// openOverview opens the overview in a zone that differs from UTC.
func (s realStore) openOverview() *tab {
	page := startBrowser(s.t).openTab(command(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Kolkata"}))
	page.openLive(s.url)
	return page
}

// awaitRecorded waits until the history has the given number of holders and waiters.
func (s realStore) awaitRecorded(want int) {
	eventually(s.t, "the entries should be recorded", func() bool {
		n := 0
		for _, err := range s.c.opts.Record.Holds(s.t.Context(), record.Query{}) {
			if err == nil {
				n++
			}
		}
		return n == want
	})
}

// acknowledgeOnlyProblem checks that the overview shows one problem, and acknowledges it with two clicks.
func (s realStore) acknowledgeOnlyProblem(page *tab) {
	page.waitFor("document.querySelectorAll('#needs .need').length === 1 && document.title.startsWith('(1) ')")
	require.NotRegexp(s.t, `\dT\d\d:|UTC`, page.eval(needsText), "all times are in the user's zone")
	page.checkAccessibility()
	page.click("#needs .act")
	page.waitFor("document.querySelector('#reason')")
	page.checkAccessibility()
	page.typeInto("#reason", "known")
	page.click("button.default")
	page.waitFor(needsText + ".match(/No problems need attention.\\s+1 acknowledged/)")
	require.False(s.t, slices.ContainsFunc(s.c.alerts.Assess().Problems, func(p problems.Problem) bool { return p.Acknowledged == nil }))
	require.Len(s.t, must(s.client.Acts(s.t.Context())), 1)
}

func TestBrowserNamesAStalledStore(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	onRealStores(t, func(t *testing.T, s realStore) {
		page := s.openOverview()
		for i := range 5 {
			name, client := fmt.Sprint("jobs/", i), s.processVia(s.link.Addr(), fmt.Sprint("worker@web-", i/2), incidentTTL)
			must(must(client.Mutex(name, nil)).Lock(t.Context()))
		}
		s.awaitRecorded(5)

		s.link.Stall(faultlink.Both)
		page.waitFor("/prod is unreachable/.test(document.querySelector('#alerts').innerText)")
		page.checkAccessibility()
		observer := s.process("observer@ops")
		eventually(t, "the sessions should expire, in more than a reconnection's time", func() bool {
			b, _ := s.c.model.Backend("prod")
			return b.State == live.StateLost && time.Since(b.Since) > 2500*time.Millisecond && len(must(observer.Objects(t.Context(), recipes.Filter{}))) == 0
		})
		s.link.Resume()

		page.waitFor(needsText + ".match(/Outage\\s+prod.*The backend was unreachable from .* and has recovered. 5 locks were lost/s)")
		s.acknowledgeOnlyProblem(page)
	})
}

func TestBrowserNamesADeadHost(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	onRealStores(t, func(t *testing.T, s realStore) {
		page, network := s.openOverview(), s.newLink()
		must(must(s.process("healthy@web-1").Mutex("unaffected", nil)).Lock(t.Context()))
		for name, owner := range map[string]string{"db/schema": "migrate@worker-7", "reports": "export@worker-7"} {
			must(must(s.processVia(network.Addr(), owner, incidentTTL).Mutex(name, nil)).Lock(t.Context()))
		}
		// The waiter's session outlasts the holder's, so its entry reaches the front.
		waiter := must(s.processVia(network.Addr(), "only-waited@worker-7", 2*incidentTTL).Mutex("db/schema", nil))
		testFleet{fixture: s.fixture}.run(t.Context(), func(ctx context.Context) { _, _ = waiter.Lock(ctx) }) // fails when the test ends
		s.awaitRecorded(4)

		network.Refuse()
		defer network.Resume() // lets the clients close promptly
		eventually(t, "the sessions should expire", func() bool { return len(must(s.client.Objects(t.Context(), recipes.Filter{}))) == 1 })
		page.waitFor(needsText + ".match(/Host went away\\s+worker-7.*2 locks were lost.*db.schema lost by migrate@worker-7.*reports lost by export@/s)")
		s.acknowledgeOnlyProblem(page)
		require.NotContains(t, page.eval("document.querySelector('#needs').textContent"), "only-waited")
	})
}
