package console

import (
	"context"
	"errors"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// A testJob is a yearly job, so that it runs only on request.
type testJob struct {
	s       fixture
	name    string
	results chan error // each run returns the next result
	stop    func()
}

const jobOutput = "connecting\n\x1b[31mpg_dump: <b>no space left</b>\x1b[0m\n"

// startJob runs a job's process until stop is called or the test ends.
func (s fixture) startJob(name string) testJob {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan struct{})
	j := testJob{s, name, make(chan error, 1), func() { cancel(); <-done }}
	go func() {
		defer close(done)
		_ = must(job.New(s.client, name, &job.Options{Cron: "0 3 1 6 *"})).Run(ctx, func(ctx context.Context, run *job.Run) error { // until canceled
			select {
			case err := <-j.results:
				if err != nil {
					run.Report(3, jobOutput)
				}
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	}()
	s.t.Cleanup(j.stop)
	j.waitFor(func(s job.State) bool { return s.Schedule != "" && s.Holder != nil })
	return j
}

// waitFor waits until the console's copy of the job meets the condition.
func (j testJob) waitFor(condition func(job.State) bool) {
	j.s.t.Helper()
	j.s.waitForObject(recipes.KindJob, j.name, func(o recipes.Object) bool { return condition(must(job.StateOf(o))) })
}

// run runs the job once with the given result.
func (j testJob) run(result error) {
	j.results <- result
	id := must(job.RunNow(j.s.t.Context(), j.s.client, j.name, nil)).Manual.ID
	j.waitFor(func(s job.State) bool { return len(s.Recent()) > 0 && s.Recent()[0].Manual.ID == id })
}

// readText returns the unescaped text of a page. header may be nil.
func (s fixture) readText(path string, header http.Header) string {
	s.t.Helper()
	response, page := fetch(s.t, http.MethodGet, s.url+path, header)
	require.Equal(s.t, http.StatusOK, response.code, page)
	return html.UnescapeString(textOf(page))
}

func jobPath(name string) string { return "/object?backend=mem&kind=job&name=" + name }

// startJobsInEachState starts jobs whose names sort in the opposite order of their urgency.
func (s fixture) startJobsInEachState() (failed testJob) {
	ctx := s.t.Context()
	s.startJob("a-idle").run(nil)
	running := s.startJob("b-running")
	must(job.RunNow(ctx, s.client, running.name, nil))
	running.waitFor(job.State.RunningManually)
	s.startJob("c-frozen")
	must(s.client.Freeze(ctx, "c-frozen", nil))
	eventually(s.t, "the console should know the freeze", func() bool {
		freezes, _ := s.c.model.Backends()[0].ActiveFreezes(s.c.opts.Now())
		return len(freezes) == 1
	})
	paused := s.startJob("d-paused")
	require.NoError(s.t, job.Pause(ctx, s.client, paused.name, nil))
	paused.waitFor(func(s job.State) bool { return s.Pause != nil })
	orphan := s.startJob("e-orphan")
	orphan.stop()
	orphan.waitFor(func(s job.State) bool { return s.Holder == nil })
	failed = s.startJob("f-nightly")
	for _, result := range []error{nil, errors.New("timeout"), nil, errors.New("disk full")} {
		failed.run(result)
	}
	return failed
}

func TestJobListShowsEachState(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	require.Contains(t, s.readText("/jobs", nil), "No jobs yet.")
	s.startJobsInEachState()
	require.Regexp(t, `Jobs 6 Failed 1 No runner 1 Paused 1 Frozen 1 Running 1 .* f-nightly failed CRON_TZ=UTC 0 3 1 6 \* 1 Jun 03:00:00 UTC failed \(exit code 3\) `+
		`.* e-orphan no runner .* d-paused paused .* after the pause .* c-frozen frozen .* after the freeze .* a-idle idle .* b-running running `, s.readText("/jobs", nil))
	_, page := get(t, s.url+"/jobs")
	require.Contains(t, page, `aria-label="Runs, oldest first: completed, failed, completed, failed"`)
	require.Contains(t, s.readText(jobPath("c-frozen"), nil), "State frozen")

	require.Regexp(t, `failed: f-nightly job mem( memory)? last run failed`, s.readText("/locks?q=nightly", nil))
	text := s.readText(jobPath("f-nightly"), nil)
	require.Contains(t, text, "and failed (exit code 3).")
	require.Contains(t, text, "State failed")
	require.Regexp(t, `failed \(exit code 3\) [\d.]+ \S+ ci-4 11 .* Error: disk full Output connecting pg_dump: <b>no space left</b> `, text)
	_, page = get(t, s.url+jobPath("f-nightly"))
	require.Len(t, regexp.MustCompile(`<details open><summary>Output`).FindAllString(page, -1), 1, "only the latest failure is open")
}

func TestJobActions(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	j := s.startJob("nightly")
	form := func(do string, fields ...string) url.Values {
		return s.loadForm(do, recipes.KindJob, j.name, fields...)
	}
	refused := func(do string, code int, message string) {
		t.Helper()
		response, body := s.postForm("/api/act", form(do))
		require.Equal(t, code, response.code, body)
		require.Contains(t, body, message)
	}

	// The responses arrive although neither run can end yet.
	require.Contains(t, s.submit(form("run")), "The run ")
	j.waitFor(job.State.RunningManually)
	_, body := s.postForm("/api/act", form("run"))
	require.JSONEq(t, `{"done": "run", "pending": true}`, body)
	j.waitFor(func(s job.State) bool { return s.Requested != nil })
	refused("run", http.StatusConflict, "has already requested a run")
	j.results <- nil
	j.results <- nil
	j.waitFor(func(s job.State) bool { return len(s.Recent()) == 2 })

	refused("resume", http.StatusGone, "This job is not paused.")
	require.Equal(t, "The job was paused.", s.submit(form("pause", "for", "2h")))
	j.waitFor(func(s job.State) bool {
		return s.Pause != nil && !s.Pause.Until.IsZero() && s.Pause.Reason == "because"
	})
	eventually(t, "the page should show the audit entry", func() bool { return strings.Contains(s.readText(jobPath(j.name), nil), "paused the job") })
	require.Equal(t, []string{"run", "resume", "ask", "break", "freeze"}, s.offered(recipes.KindJob, j.name))
	require.Equal(t, "The job was resumed.", s.submit(form("resume")))

	must(s.client.Freeze(t.Context(), j.name, nil))
	refused("run", http.StatusConflict, "The job is frozen")
	j.stop()
	j.waitFor(func(s job.State) bool { return s.Holder == nil })
	refused("run", http.StatusConflict, "No process is running this job")
	require.Contains(t, s.readText("/act?do=run&backend=mem&kind=job&name=nightly", nil), "No process is running this job")
	j.name = "typo"
	refused("run", http.StatusGone, "No job with this name exists.")
	refused("pause", http.StatusGone, "No job with this name exists.")
}

func TestJobsObeyAccessRules(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{TrustedProxies: loopback, Access: parsePolicy(`
rules:
  - {groups: oncall, names: pay/, may: [see-values, requeue]}
  - {groups: viewers, names: pay/, may: see}`)})
	j := s.startJob("pay/nightly")
	j.run(errors.New("disk full"))
	s.startJob("hr/secret").run(errors.New("disk full"))

	for group, allowed := range map[string]bool{"oncall": true, "viewers": false} {
		user := userHeader("ann", group)
		list := s.readText("/jobs", user)
		require.Contains(t, list, "Jobs 1 Failed 1 ")
		require.NotContains(t, list, "hr/secret")
		text := s.readText(jobPath(j.name), user)
		require.Equal(t, allowed, strings.Contains(text, "exit code 3"), group)
		var streamed []byte
		for conn := dialStream(t, s.url, "view=object&backend=mem&kind=job&name="+j.name, user); !strings.Contains(string(streamed), `"id":"past"`); {
			var err error
			_, streamed, err = conn.ReadMessage()
			require.NoError(t, err)
		}
		for _, content := range []string{text, string(streamed)} {
			require.Equal(t, allowed, strings.Contains(content, "no space left"), group)
			require.Equal(t, allowed, strings.Contains(content, "disk full"), group)
		}
		require.Equal(t, !allowed, strings.Contains(text, "The errors and the output of runs are hidden."), group)
	}

	act := func(do, group string) int {
		response, _ := s.postForm("/api/act", validForm(do, "mem", recipes.Object{Kind: recipes.KindJob, Name: j.name}), "X-Forwarded-User", "ann", "X-Forwarded-Groups", group)
		return response.code
	}
	require.Equal(t, http.StatusForbidden, act("run", "viewers"))
	require.Equal(t, http.StatusForbidden, act("pause", "oncall"))
	require.Equal(t, http.StatusOK, act("run", "oncall"))
	eventually(t, "the audit log should name the user", func() bool {
		acts := s.c.model.Object("mem", recipes.Object{Kind: recipes.KindJob, Name: j.name}).Activity.Acts
		return len(acts) > 0 && acts[0].Do == recipes.ActRun && acts[0].By.User == "ann" && acts[0].Reason == "why"
	})
}

func TestReadOnlyConsoleHidesJobOutput(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	s.startJob("nightly").run(errors.New("disk full"))
	text := s.readText(jobPath("nightly"), nil)
	require.Contains(t, text, "The errors and the output of runs are hidden. To show them, start the console with --show-values")
	_, api := get(t, s.url+"/api/objects")
	require.Contains(t, api, `"outcome":"failed"`)
	require.NotRegexp(t, "disk full|no space left", text+api)
}

func TestBrowserRerunsFailedJob(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	failed := s.startJobsInEachState()
	page := startBrowser(t).openTab()
	for _, width := range []int64{390, 1280} {
		page.do(chromedp.EmulateViewport(width, 900))
		for _, path := range []string{"/jobs", jobPath(failed.name), jobPath("e-orphan"), "/act?do=run&backend=mem&kind=job&name=e-orphan"} {
			page.open(s.url + path)
			require.Equal(t, "true", page.eval("String(document.documentElement.scrollWidth <= innerWidth)"), path)
			page.checkAccessibility()
			page.requireContrast(path)
		}
	}

	page.openLive(s.url + "/jobs")
	page.click(".jobs tbody a")
	page.waitFor("location.pathname === '/object' && document.body.innerText.includes('pg_dump: <b>no space left</b>')")
	page.click(`[data-key="run"]`)
	page.waitFor("location.pathname === '/act' && document.readyState === 'complete'")
	page.typeInto("#reason", "freed space")
	page.press("\r")
	page.waitFor("document.querySelector('.job-state')?.innerText.includes('running') && " + isLive)
	failed.results <- nil
	page.waitFor("document.querySelector('.job-state').innerText.includes('idle') && /completed.*freed space/s.test(document.querySelector('.runs tbody tr').innerText)")

	// The state follows a freeze, and the end of a pause, although the job's stored state does not change.
	must(s.client.Freeze(t.Context(), failed.name, nil))
	page.waitFor("document.querySelector('.job-state').innerText.includes('frozen')")
	paused := page.expect("document.querySelector('.job-state').innerText.includes('paused')")
	s.submit(s.loadForm("pause", recipes.KindJob, failed.name, "for", "2s"))
	paused()
	page.waitFor(`!document.querySelector('.job-state').innerText.includes('paused') && !!document.querySelector('[data-key="pause"]')`)
}
