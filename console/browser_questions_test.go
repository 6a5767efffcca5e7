package console

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// startIncident starts a fleet with one of everything that an operator investigates, and returns its failed job.
func startIncident(t *testing.T) (testFleet, testJob) {
	ctx, now := t.Context(), time.Now()
	f := startFleet(t, false,
		problems.Rule{ID: "deadlock", When: problems.Deadlock, Severity: problems.Critical},
		problems.Rule{ID: "dead-letters", When: problems.DeadLetters, Severity: problems.Warning})
	f.client, f.backend = f.process("prod", "export@batch-1"), "prod"
	nightly := f.startJob("reports/nightly")
	nightly.run(errors.New("exit code 3"))
	f.addDeadLetters(2)
	must(ratelimit.Set(ctx, f.client, "api", ratelimit.Config{Rate: ratelimit.PerSecond(10)}))

	f.deadlock("staging", "account", "ledger")
	f.hold(f.process("prod", "deploy@ci-3"), "deploy/api")
	f.hold(f.process("prod", "build@ci-30"), "cache")
	f.hold(f.process("prod", "build@ci-30"), "only-on-ci-30")
	f.wait(ctx, f.process("prod", "test@ci-3"), "cache")

	lastNight := waitedHold("db/backup", baseTime.Sub(now)+10*time.Hour, 0)
	lastNight.Owner = recipes.Owner{Program: "pg_dump", Host: "db-7"}
	past := pastHolds{lastNight}
	for hour := range 50 { // the waits grow
		past = append(past, waitedHold("deploy/web", baseTime.Sub(now)+time.Duration(hour+1)*time.Hour, time.Duration(60-hour)*time.Second))
	}
	require.NoError(t, f.c.opts.Record.Follow(ctx, "prod", past))
	year, month, day := now.UTC().Date()
	require.NoError(t, f.c.opts.Record.(auditLog).Note(ctx, "prod", recipes.Act{
		Do: recipes.ActBreak, Kind: recipes.KindLock, Name: "deploy/web", Reason: "the runner hung", By: recipes.Owner{User: "dana"},
		At: time.Date(year, month, day-1, 12, 0, 0, 0, time.UTC),
	}))
	must(f.client.Freeze(ctx, "billing/", &recipes.FreezeOptions{Reason: "month end"}))
	f.await("", "/", "Deadlock", "dead letters", "month end")
	return f, nightly
}

// shows waits until the page's main content matches a regular expression.
func (b *tab) shows(pattern string) {
	b.t.Helper()
	b.waitFor(fmt.Sprintf("document.readyState === 'complete' && new RegExp(%q, 's').test(document.querySelector('main').innerText)", pattern))
}

// TestBrowserAnswersOnCallQuestions starts each question on the first page, and answers it in at most three clicks.
func TestBrowserAnswersOnCallQuestions(t *testing.T) {
	t.Parallel()
	f, nightly := startIncident(t)
	page := startBrowser(t).openTab(command(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "UTC"}))
	ask := func(question string) (click func(selector string)) {
		page.openLive(f.url)
		clicks := 0
		return func(selector string) {
			t.Helper()
			clicks++
			require.LessOrEqual(t, clicks, 3, question)
			page.click(selector)
		}
	}

	click := ask("The nightly job failed. Why, and can I run it again?")
	click(`.sections a[href="/jobs"]`)
	click(".jobs tbody a")
	page.shows("exit code 3.*no space left")
	click(`[data-key="run"]`)
	page.shows("Run now: reports/nightly")
	page.typeInto("#reason", "freed space")
	page.press(kb.Enter)
	nightly.results <- nil
	page.shows("completed.*freed space")

	click = ask("Who had this lock last night?")
	click("#find")
	page.press("b", "a", "c", "k", "u", "p", kb.Enter)
	click("#found-names th a")
	page.waitFor("location.pathname === '/history'")
	page.shows("db/backup.*pg_dump.*db-7")

	click = ask("What did my colleagues do yesterday?")
	click(`.sections a[href="/audit"]`)
	page.shows("month end")
	click(`[data-days-ago="1"]`)
	page.waitFor("location.search.includes('since')")
	page.shows("dana.*break.*deploy/web.*the runner hung")

	click = ask("Is contention getting worse, and on which locks?")
	click(`.sections a[href="/contention"]`)
	page.shows("getting worse.*deploy/web has the largest increase")

	click = ask("What does this host hold, before I reboot it?")
	click("#find")
	page.press("c", "i", "-", "3", kb.Enter)
	click(`#found-hosts a[href$="name=ci-3"]`)
	page.shows("Holds.*deploy/api.*Waits for.*cache")
	require.NotContains(t, page.eval("document.querySelector('main').innerText"), "only-on-ci-30")

	click = ask("Is this alert for prod or staging?")
	page.shows(`Deadlock\s+account\s+ledger\s+staging.*Dead letters\s+mails\s+prod\s+2 dead letters`)
	click("header .menu summary")
	click(`header .menu a[href$="=prod"]`)
	page.waitFor("location.search === '?backend=prod'")
	page.shows("2 dead letters")
	require.NotContains(t, page.eval("document.querySelector('main').innerText"), "Deadlock")
}

func TestBrowserSectionsAreAccessible(t *testing.T) {
	t.Parallel()
	f, _ := startIncident(t)
	page := startBrowser(t).openTab()
	for _, path := range []string{
		"/", "/locks", "/waits", "/jobs", "/queues", "/contention", "/audit", "/problems", "/host?name=ci-3", "/search?q=b", "/freeze",
		"/act?do=freeze&backend=prod&name=deploy/", "/object?backend=staging&name=ledger", "/object?backend=prod&name=billing/run",
		"/object?backend=prod&kind=queue&name=mails", "/object?backend=prod&kind=limiter&name=api", "/history?backend=prod&name=deploy/web",
		"/timeline?span=7d", "/timeline?at=now&view=table",
	} {
		page.do(withScheme("light"), chromedp.EmulateViewport(1280, 900))
		page.open(f.url + path)
		page.checkAccessibility()
		page.do(withScheme("dark"), chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
		page.checkAccessibility()
		require.Equal(t, "390", page.eval("String(document.documentElement.scrollWidth)"), "%s fits the screen", path)
	}
}
