package console

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

func TestDeadlockIsOneProblem(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true)
	f.deadlock("prod", "accounts", "billing/ledger")
	f.deadlock("prod", "x", "y")
	f.await("sre", "/", "Deadlock accounts billing/ledger prod", "Deadlock x y prod", "(2) Overview",
		"refund on app-2 waits for accounts", "transfer on app-1 waits for billing/ledger")
	require.Len(t, getJSON[Problems](t, f.url+"/api/problems", userHeader("ann", "sre")).Problems, 4, "programs get one for each lock")
	for _, path := range []string{"/", "/locks", "/host?name=app-1", "/object?backend=prod&name=billing/ledger"} {
		f.await("billing", path, "Deadlock", "(1) ")
		_, page := fetch(t, http.MethodGet, f.url+path, userHeader("ann", "billing"))
		require.NotContains(t, page, "accounts", path)
	}

	acknowledge := func(group string) {
		_, page := fetch(t, http.MethodGet, f.url+"/object?backend=prod&name=billing/ledger", userHeader("ann", group))
		path := findAttr(t, page, `href="(/acknowledge[^"]*)"`)
		require.Equal(t, group == "sre", strings.Contains(f.text(group, path), "accounts"))
		var header []string
		for name, values := range userHeader("ann", group) {
			header = append(header, name, values[0])
		}
		response, body := f.postForm(path, url.Values{"reason": {"known"}}, header...)
		require.Equal(t, http.StatusSeeOther, response.code, body)
	}
	acknowledge("billing")
	require.Contains(t, f.text("billing", "/"), "No problems need attention.")
	require.Contains(t, f.text("sre", "/"), "(2) Overview", "a role acknowledges only its own locks")
	acknowledge("sre")
	f.await("sre", "/", "(1) Overview", "1 acknowledged")
	require.Equal(t, 2, strings.Count(f.text("sre", "/locks"), "✓"))
}

func TestCyclesThatShareALockAreOneProblem(t *testing.T) {
	t.Parallel()
	f := startFleet(t, false)
	hub := f.process("prod", "hub@h")
	held := f.hold(hub, "shared")
	for _, name := range []string{"a", "b"} {
		spoke := f.process("prod", "spoke@"+name)
		f.wait(f.hold(spoke, name).Context(), spoke, "shared")
		f.wait(held.Context(), hub, name)
	}
	f.await("", "/", "Deadlock a b shared prod", "(1) Overview")
}

func TestHostPageShowsIdleWorkers(t *testing.T) {
	t.Parallel()
	f := startFleet(t, false)
	q := must(recipes.NewQueue[int](f.process("prod", "mailer@web-1"), "mails", nil))
	for range 3 {
		f.run(t.Context(), func(ctx context.Context) { _, _ = q.Take(ctx) }) // fails when the test ends
	}
	text := f.await("", "/host?name=web-1", "Stands by for", "idle worker, waiting for an item (and 2 more in this process)")
	require.NotRegexp(t, "Waits for|acquired", text)
	require.Contains(t, f.text("", "/locks"), "3 idle")
	_, page := get(t, f.url+"/host?name=web-1&backend=prod")
	require.Contains(t, page, `href="/timeline?backend=prod&amp;host=web-1"`)
}

func TestListShowsFreezes(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true)
	f.client, f.backend = f.process("prod", "app@web-1"), "prod"
	f.hold(f.client, "billing/ledger")
	f.hold(f.client, "other")
	f.await("billing", "/locks", "ledger")
	frozenRows := func(want int) {
		for _, group := range []string{"sre", "billing"} {
			eventually(t, "the rows should follow the freeze", func() bool { return strings.Count(f.text(group, "/locks"), "frozen") == want })
		}
	}
	must(f.client.Freeze(t.Context(), "billing/", nil))
	frozenRows(1)
	must(f.client.Unfreeze(t.Context(), "billing/", ""))
	frozenRows(0)
}

func TestJobListShowsProblems(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{Rules: []problems.Rule{{
		ID: "held", When: problems.Held, LongerThan: time.Millisecond, Severity: problems.Warning,
		Kinds: []recipes.Kind{recipes.KindJob}, Names: []string{"troubled"},
	}}})
	s.startJob("healthy")
	s.startJob("troubled")
	text := testFleet{fixture: s}.await("", "/jobs", "Long hold")
	require.Regexp(t, "troubled.*Long hold.*healthy", text)
	require.Equal(t, 1, strings.Count(text, "Long hold"))
}

func TestFormsThatWouldBeRefusedCannotBeSubmitted(t *testing.T) {
	t.Parallel()
	f := startFleet(t, true)
	client := f.process("prod", "deploy@ci-1")
	must(client.AcquireDetached(t.Context(), "billing/detached", time.Hour, nil))
	f.hold(client, "billing/held")
	for _, group := range []string{"sre", "billing"} {
		f.await(group, "/object?backend=prod&name=billing/held", "Request release")
		require.NotContains(t, f.await(group, "/object?backend=prod&name=billing/detached", "Break"), "Request release", group)
	}
	for query, disabled := range map[string]bool{
		"ask&name=billing/detached": true, "ask&name=billing/held": false, "break&name=billing/detached": false,
		"break&name=free": true, "run&kind=job&name=x": true, "resume&kind=job&name=x": true, "remove&kind=register&name=x": true,
	} {
		_, page := fetch(t, http.MethodGet, f.url+"/act?backend=prod&do="+query, userHeader("ann", "sre"))
		require.Equal(t, disabled, strings.Contains(findAttr(t, page, `(<button[^>]*>)`), "disabled"), query)
	}
}

func TestFrozenJobOffersNoRun(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	s.startJob("nightly")
	eventually(t, "the freezes to be read", func() bool { _, ok := s.c.pages.Freezes(s.c.model.Backends()[0]); return ok })
	for target, frozen := range map[string]bool{"other": false, "night*": true} {
		s.c.watchers[0].ApplyFreezes([]recipes.Freeze{{Target: target}})
		require.Equal(t, frozen, strings.Contains(s.readText("/act?do=run&backend=mem&kind=job&name=nightly", nil), "The job is frozen"))
		require.Equal(t, !frozen, s.offered(recipes.KindJob, "nightly")[0] == "run")
	}
}

func TestLongReasonsAreNeverCutSilently(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	s.addDeadLetters(1)
	eventually(t, "a problem", func() bool { return len(s.c.alerts.Assess().Problems) == 1 })
	const pause = "/act?do=pause&backend=mem&kind=queue&name=mails"
	for reason, tooLong := range map[string]bool{strings.Repeat("x", 256): false, strings.Repeat("é", 129): true, strings.Repeat("a\tb", 80): true} {
		form := url.Values{"reason": {reason}}
		response, body := s.postForm("/api"+pause, form)
		require.Equal(t, http.StatusOK, response.code, body)
		require.Equal(t, tooLong, strings.Contains(body, `"reason_truncated":true`))
		for _, path := range []string{pause, "/acknowledge?id=" + s.c.alerts.Assess().Problems[0].ID} {
			response, body = s.postForm(path, form, "Accept", "text/html,application/xhtml+xml")
			require.Equal(t, tooLong, response.code == http.StatusBadRequest, path)
			require.Equal(t, tooLong, strings.Contains(body, reason), "the form keeps its input")
			response, _ = s.postForm(path, form)
			require.Equal(t, http.StatusSeeOther, response.code, "scripts keep working")
			require.Equal(t, tooLong, response.header.Get(warningHeader) != "")
		}
		require.Equal(t, tooLong, s.c.alerts.Assess().Problems[0].Acknowledged.Reason != reason)
	}
}
