package console

import (
	"context"
	"net/http"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/recipes"
)

// campaign makes a process a candidate on the backend "prod" until the test ends.
func (f testFleet) campaign(owner, name string) {
	c := f.process("prod", owner)
	before := len(must(c.Inspect(f.t.Context(), name)).Entries)
	e := must(election.New(c, name, nil))
	f.run(f.t.Context(), func(ctx context.Context) { _, _ = e.Campaign(ctx, "") }) // fails if the test ends first
	eventually(f.t, "the candidate should have joined", func() bool { return len(must(c.Inspect(f.t.Context(), name)).Entries) > before })
}

// holdOnce acquires a lock, and releases it once the history has the hold.
func (f testFleet) holdOnce(backend, owner, name string) {
	hold := f.hold(f.process(backend, owner), name)
	f.await("sre", "/api/history?name="+url.QueryEscape(name), `"backend":"`+backend+`"`)
	require.NoError(f.t, hold.Unlock(f.t.Context()))
}

func TestHostPage(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true)
	f.hold(f.process("prod", "deploy@ci-3"), "billing/deploy")
	f.hold(f.process("staging", "seed@ci-3"), "seed")
	f.hold(f.process("prod", "build@ci-30"), "cache")
	f.wait(t.Context(), f.process("prod", "test@ci-3"), "cache")
	f.campaign("scheduler@ci-3", "boss")
	f.campaign("scheduler@ci-3", "pair")
	f.campaign("scheduler@ci-30", "pair")

	text := f.await("sre", "/host?name=CI-3", "Holds 2 Leads 2 Waits for 1", "scheduler on ci-30 can take over")
	require.Regexp(t, `Holds Name .* billing/deploy prod .* seed staging .* Leads Name .* boss .* no other host is ready to take over pair .* Waits for Name .* cache prod .* is held by build on ci-30`, text)
	require.Contains(t, f.text("sre", "/host?name=ci-3&backend=staging"), "Holds 1 Leads 0 Holds")
	require.Contains(t, f.text("sre", "/host?name=ci-30"), "Holds 1 Leads 0 Stands by for 1")
	require.Contains(t, f.text("sre", "/host?name=ci-3.example.com"), "Similar hosts: ci-3 ci-30")
	f.await("billing", "/host?name=ci-3", "Holds 1 Leads 0 Holds")
	require.NotContains(t, f.text("billing", "/host?name=ci"), "ci-30")

	_, page := fetch(t, http.MethodGet, f.url+"/locks?q=host:ci-30", userHeader("ann", "sre"))
	require.Equal(t, []string{"cache", "pair"}, listedNames(page))
	require.Contains(t, page, `href="host?name=ci-30"`)
	response, _ := fetch(t, http.MethodGet, f.url+"/host?host=ci-3", userHeader("ann", "sre"))
	require.Equal(t, http.StatusBadRequest, response.code)
}

func TestSearchFindsPastNames(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true)
	f.holdOnce("prod", "export@night-1", "billing/Export")
	f.holdOnce("staging", "copy@night-2", "billing/export-copy")
	f.holdOnce("prod", "spy@night-3", "hr/export")
	f.hold(f.process("prod", "app@exporter-1"), "export/current")
	f.await("sre", "/api/history", "export/current")

	text := f.await("sre", "/search?q=EXPORT", "billing/Export prod mutex export appuser night-1", "billing/export-copy staging", "hr/export")
	require.Contains(t, text, "Hosts: exporter-1")
	require.NotContains(t, text, "export/current", "the list shows it")
	require.NotContains(t, f.text("sre", "/search?q=export&cluster=staging"), "hr/")
	require.Contains(t, f.text("sre", "/search?q=export&kind=queue"), "Hosts:")
	require.NotContains(t, f.text("sre", "/search?q=export&kind=queue"), "billing/")

	for _, group := range []string{"sre", "billing"} {
		require.NotContains(t, f.await(group, "/object?backend=prod&name=billing/Export", "The last recorded holder was export on night-1"), "has not seen")
	}

	text = f.await("billing", "/search?q=export", "billing/Export")
	for _, hidden := range []string{"hr/", "export-copy", "exporter-1"} {
		require.NotContains(t, text, hidden)
	}
}

func TestSearchSaysThatHistoryIsDisabled(t *testing.T) {
	t.Parallel()
	_, url, _ := startSynced(t, nil, putEntry("a", "1", 1, recipes.Owner{}))
	_, page := get(t, url+"/search?q=b")
	require.Contains(t, page, "this console does not record history")
	require.NotContains(t, page, "Nothing matches.")
}

func TestSearchLinksToItemSearches(t *testing.T) {
	t.Parallel()
	s := newFixture(t, queueRoles())
	putOrders(t, s.client, 2)
	for _, name := range "abcdefghijk" {
		must(openQueue(s.client, "billing/"+string(name)).Put(t.Context(), "", nil))
	}
	page := s.waitForTextAs("sre", "/search?q=a%26b", "only the first item IDs", "billing/i and 2 more")
	require.Equal(t, mailsPage+"&q=a%26b", findAttr(t, page, `href="(/object[^"]*)"`))
	require.NotContains(t, s.waitForTextAs("billing", "/search?q=x", "billing/j and 1 more"), "mails")
	_, page = s.getAs("sre", "/search?q=x&kind=mutex")
	require.NotContains(t, page, "mails")
}
