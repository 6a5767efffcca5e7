package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/record"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// startOn runs a console on one backend with a rule for one condition. history may be nil.
func startOn(t *testing.T, b Backend, when problems.Condition, history Recorder) (s fixture, stop func()) {
	opts := singleRule(when)
	opts.Record = history
	if when == problems.Deadlock {
		opts.Rules[0].LongerThan = 0
	}
	s = fixture{t: t, c: must(New([]Backend{b}, &opts))}
	s.c.alerts.Interval, s.c.catchUpTimeout = time.Millisecond, time.Millisecond
	s.url = listen(t, s.c)
	return s, runConsole(t, s.c)
}

// holdLease returns the URL of a lease store in which the lock "deploy" is held.
func holdLease(t *testing.T) string {
	file := "sqlite:" + filepath.Join(t.TempDir(), "locks.db")
	client := must(sqlite.DialLeases(t.Context(), file, nil))
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	must(must(client.Mutex("deploy", nil)).Lock(t.Context()))
	return file
}

func startLeaseConsole(t *testing.T, file string, history Recorder) (s fixture, stop func()) {
	client := must(sqlite.DialLeases(t.Context(), file, nil))
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	s, stop = startOn(t, Backend{Name: "db", Client: client}, problems.Held, history)
	awaitLive(t, s.c)
	return s, stop
}

func startOnMemory(t *testing.T, server *memory.Server, when problems.Condition) (s fixture, stop func()) {
	return startOn(t, Backend{Name: "mem", Client: openMemory(t, server, recipes.Owner{}), Act: actOnMemory(server)}, when, nil)
}

// firstProblem waits for a problem, and returns the first.
func (s fixture) firstProblem() problems.Problem {
	s.t.Helper()
	var all []problems.Problem
	eventually(s.t, "a problem should be reported", func() bool { all = s.c.alerts.Assess().Problems; return len(all) > 0 })
	return all[0]
}

// acknowledgeFirst acknowledges the first problem, or submits the given fields for it. It returns the text of the form.
func (s fixture) acknowledgeFirst(fields ...string) (form string) {
	s.t.Helper()
	id := s.firstProblem().ID
	_, form = get(s.t, s.url+"/acknowledge?id="+id)
	response, page := s.postForm("/acknowledge", setPairs(url.Values{"id": {id}, "reason": {"known"}}, fields))
	require.Equal(s.t, http.StatusSeeOther, response.code, page)
	return textOf(form)
}

func (s fixture) awaitAcknowledged() {
	s.t.Helper()
	eventually(s.t, "the acknowledgement should be restored", func() bool {
		return slices.ContainsFunc(s.c.alerts.Assess().Problems, func(p problems.Problem) bool { return p.Acknowledged != nil })
	})
}

const lostOnRestart = "lost when the console restarts"

func TestAcknowledgementOutlivesAuditLog(t *testing.T) {
	t.Parallel()
	server := memory.NewServer()
	client := openMemory(t, server, appOn("ci-1"))
	must(must(client.Mutex("deploy", nil)).Lock(t.Context()))
	flood := func() {
		for i := range 100 {
			require.NoError(t, client.NoteAct(t.Context(), recipes.Act{Do: recipes.ActRequeue, Kind: recipes.KindQueue, Name: "mails", Part: fmt.Sprint(i)}))
		}
	}
	s, stop := startOnMemory(t, server, problems.Held)
	require.NotContains(t, s.acknowledgeFirst(), lostOnRestart)
	flood()
	stop()
	s, stop = startOnMemory(t, server, problems.Held)
	s.awaitAcknowledged()
	require.Len(t, must(client.Objects(t.Context(), recipes.Filter{})), 1, "the stored acknowledgements are not an object")

	s.acknowledgeFirst("do", "back")
	flood()
	stop()
	s, _ = startOnMemory(t, server, problems.Held)
	require.NoError(t, s.c.readAcknowledgements(t.Context(), "mem", client))
	require.Nil(t, s.firstProblem().Acknowledged, "a removed acknowledgement stays removed")
}

func TestActiveAcksAreBounded(t *testing.T) {
	t.Parallel()
	ack := func(name string, at time.Duration) recipes.Act {
		return recipes.Act{Do: recipes.ActAcknowledge, Name: name, At: baseTime.Add(at), After: baseTime.Add(at + time.Hour).Format(time.RFC3339)}
	}
	s := activeAcks{}.with(ack("expired", 0)).with(ack("deploy", 2*time.Hour)).with(ack("deploy", 2*time.Hour+time.Minute))
	s = s.with(recipes.Act{Do: recipes.ActUnacknowledge, Name: "deploy", At: baseTime.Add(2 * time.Hour)}) // a late resolution
	require.Equal(t, []recipes.Act{ack("deploy", 2*time.Hour+time.Minute)}, s.Acts)
	s = activeAcks{slices.Repeat(s.Acts, 5000)}.with(ack("newest", 2*time.Hour))
	require.Less(t, len(must(json.Marshal(s))), 256<<10)
	require.Equal(t, "newest", s.Acts[len(s.Acts)-1].Name)
}

func TestAcknowledgedDeadlockAcrossRestarts(t *testing.T) {
	t.Parallel()
	server := memory.NewServer()
	a, b := openMemory(t, server, appOn("ci-1")), openMemory(t, server, appOn("ci-2"))
	holdA, holdB := must(must(a.Mutex("a", nil)).Lock(t.Context())), must(must(b.Mutex("b", nil)).Lock(t.Context()))
	go func() { _, _ = must(a.Mutex("b", nil)).Lock(holdA.Context()) }() // both end when the clients close
	go func() { _, _ = must(b.Mutex("a", nil)).Lock(holdB.Context()) }()
	s, stop := startOnMemory(t, server, problems.Deadlock)
	s.acknowledgeFirst()
	stop()
	s, _ = startOnMemory(t, server, problems.Deadlock)
	s.awaitAcknowledged()
}

func TestAcknowledgementOnLeaseStore(t *testing.T) {
	t.Parallel()
	file, history := holdLease(t), openHistory(t)
	s, stop := startLeaseConsole(t, file, history)
	require.NotContains(t, s.acknowledgeFirst(), lostOnRestart)
	stop()
	s, stop = startLeaseConsole(t, file, history)
	s.awaitAcknowledged()
	stop()
	s, _ = startLeaseConsole(t, file, nil)
	require.Contains(t, s.acknowledgeFirst(), lostOnRestart)
}

func TestAcknowledgementAmongManyRecordedActions(t *testing.T) {
	t.Parallel()
	file, history := holdLease(t), &fakeHistory{}
	s, stop := startLeaseConsole(t, file, history)
	now, causes := time.Now(), s.c.alerts.Causes(s.firstProblem())
	stop()
	history.AuditEntries = append(slices.Repeat([]record.Act{{Backend: "db", Act: recipes.Act{Do: recipes.ActBreak, Name: "other", At: now}}}, 10_001),
		record.Act{Backend: "db", Act: recipes.Act{
			Do: recipes.ActAcknowledge, Kind: recipes.KindMutex, Name: "deploy", Part: "rule", Before: causes,
			At: now.Add(-time.Millisecond), After: now.Add(time.Hour).Format(time.RFC3339),
		}})
	s, _ = startLeaseConsole(t, file, history)
	s.awaitAcknowledged()
}

// startOnFake runs a console whose actions fail as if the backend were unreachable, and sends it the events.
func startOnFake(t *testing.T, when problems.Condition, history Recorder, events ...driver.Event) (s fixture, stop func()) {
	store := newFakeStore("etcd")
	unreachable := func(context.Context, recipes.Owner) (*operate.Client, error) { return nil, recipes.ErrUnavailable }
	s, stop = startOn(t, Backend{Name: "etcd", Client: newWatchClient(t, store), Act: unreachable}, when, history)
	store.emit(t, events...)
	return s, stop
}

func TestAcknowledgedOutageAcrossRestarts(t *testing.T) {
	t.Parallel()
	history, down := openHistory(t), connectionLost("connection refused")
	s, stop := startOnFake(t, problems.BackendAway, nil, down)
	require.Contains(t, s.acknowledgeFirst(), lostOnRestart)
	stop()

	s, stop = startOnFake(t, problems.BackendAway, history, down)
	require.NotContains(t, s.acknowledgeFirst(), lostOnRestart)
	stop()
	s, stop = startOnFake(t, problems.BackendAway, history, down)
	s.awaitAcknowledged()
	_, page := get(t, s.url+"/audit")
	require.Contains(t, textOf(page), "acknowledge etcd backend rule until")
	stop()

	// The backend recovers while no console is running. The next outage is a new problem. This console has another rule,
	// because with the test's threshold it would report the time that it takes to connect as an outage.
	_, stop = startOnFake(t, problems.Held, history, event(driver.Reset), event(driver.Synced))
	var acts []recipes.Act
	eventually(t, "the resolution should be recorded", func() bool {
		acts = nil
		for a, err := range history.Acts(t.Context(), record.Query{}) {
			require.NoError(t, err)
			acts = append(acts, a.Act)
		}
		return acts[0].Do == recipes.ActUnacknowledge
	})
	stop()
	s, _ = startOnFake(t, problems.BackendAway, history, down)
	s.c.alerts.ApplyAuditLog("etcd", acts)
	require.Nil(t, s.firstProblem().Acknowledged)
}

func TestAcknowledgementDuringOutage(t *testing.T) {
	t.Parallel()
	up := []driver.Event{event(driver.Reset), putEntry("deploy", "a1", 60, appOn("ci-1")), event(driver.Synced)}
	startLost := func(history Recorder) (fixture, func()) {
		s, stop := startOnFake(t, problems.Held, history, up...)
		s.firstProblem()
		s.c.watchers[0].Lost(recipes.ErrUnavailable)
		return s, stop
	}
	history := openHistory(t)
	s, stop := startLost(history)
	require.Contains(t, s.acknowledgeFirst(), "saved only in the history database")
	stop()
	s, _ = startOnFake(t, problems.Held, history, up...)
	s.awaitAcknowledged()

	s, _ = startLost(nil)
	_, page := get(t, s.url+"/acknowledge?id="+s.firstProblem().ID)
	require.Contains(t, page, "cannot be saved until")
	response, _ := s.postForm("/acknowledge", url.Values{"id": {s.firstProblem().ID}, "reason": {"known"}})
	require.Equal(t, http.StatusServiceUnavailable, response.code)
}

func TestBrowserAcknowledgeWithEnter(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	s, _ := startLeaseConsole(t, holdLease(t), nil)
	page := browser.openTab()
	page.open(s.url + "/acknowledge?id=" + s.firstProblem().ID)
	page.checkAccessibility()
	page.typeInto("#reason", " ")
	page.eval("document.querySelector('#hours').value = ''")
	page.typeInto("#hours", "12")
	page.press(kb.Enter)
	page.waitFor("document.querySelector('.acknowledge [role=alert]')")
	require.Equal(t, "12", page.eval("document.querySelector('#hours').value"), "a rejected form keeps the duration")
	page.typeInto("#reason", "a migration")
	page.press(kb.Enter)
	s.awaitAcknowledged()
	require.WithinDuration(t, time.Now().Add(12*time.Hour), s.firstProblem().Acknowledged.Until, 10*time.Minute)
}
