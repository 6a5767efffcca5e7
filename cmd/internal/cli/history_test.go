package cli

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/history"
	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/history/recordlist"
	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A fakeHistory is a history database with fixed contents.
type fakeHistory struct{ recordlist.List }

func (s *fakeHistory) Follow(context.Context, string, record.Follower) error { return nil }

// An emptyClient is the client of a backend without objects.
type emptyClient struct{}

func (emptyClient) Engine() string { return "etcd" }

func (emptyClient) Watch(context.Context, recipes.Filter) iter.Seq2[recipes.Change, error] {
	return func(func(recipes.Change, error) bool) {}
}

// serveHistory starts a console that serves the given history, and returns its URL.
func serveHistory(t *testing.T, r console.Recorder) string {
	site, err := console.New([]console.Backend{{Name: "etcd", Client: emptyClient{}}}, &console.Options{Record: r, ShowValues: true})
	require.NoError(t, err)
	server := httptest.NewServer(site)
	t.Cleanup(server.Close)
	return server.URL
}

var sampleTime = time.Date(2026, 12, 1, 3, 0, 0, 0, time.UTC)

// sampleHold returns a hold that was granted after 12 seconds and released after an hour, as modified by change.
func sampleHold(change func(*recipes.HoldRecord)) record.Hold {
	h := recipes.HoldRecord{
		Kind: "mutex", Name: "deploy/production", ID: "e-1", Owner: recipes.Owner{Program: "deploy.sh", Host: "ci-3", PID: 41, User: "ann"}, Token: 45056,
		Since: sampleTime, Granted: recipes.Moment{At: sampleTime.Add(12 * time.Second)}, Ended: recipes.Moment{At: sampleTime.Add(time.Hour)}, End: recipes.EndReleased,
	}
	change(&h)
	return record.Hold{Backend: "etcd://a:2379", HoldRecord: h}
}

func sampleHistory() *fakeHistory {
	s := &fakeHistory{}
	s.AllHolds = []record.Hold{
		sampleHold(func(*recipes.HoldRecord) {}),
		sampleHold(func(h *recipes.HoldRecord) { // broken
			h.Since, h.Granted.At = h.Since.Add(-time.Hour), h.Since.Add(-time.Hour)
			h.Ended.At, h.End = h.Since.Add(15*time.Minute), recipes.EndBroken
			h.By, h.Reason = recipes.Owner{Program: "lockctl", Host: "ops", User: "bob"}, "it\x1b[31m hung"
		}),
		sampleHold(func(h *recipes.HoldRecord) { // not observed, so the times are only bounds
			h.Since = h.Since.Add(-2 * time.Hour)
			h.Granted = recipes.Moment{At: h.Since.Add(5 * time.Minute), After: h.Since}
			h.Ended, h.End = recipes.Moment{At: h.Since.Add(9 * time.Minute), After: h.Since.Add(5 * time.Minute)}, recipes.EndUnknown
		}),
		sampleHold(func(h *recipes.HoldRecord) { // a wait that ended with its session
			h.Since = h.Since.Add(-3 * time.Hour)
			h.Granted, h.Ended.At, h.Token, h.End = recipes.Moment{}, h.Since.Add(250*time.Millisecond), 0, recipes.EndSession
		}),
	}
	s.AuditEntries = []record.Act{{Backend: "etcd://a:2379", Act: recipes.Act{
		Do: recipes.ActLimit, Kind: "semaphore", Name: "gpus", Before: "5", After: "8", Reason: "new machine", By: recipes.Owner{Program: "lockctl", User: "bob"}, At: sampleTime,
	}}}
	return s
}

func TestHistoryTables(t *testing.T) {
	t.Parallel()
	url := serveHistory(t, sampleHistory())
	code, out, stderr := run(t, []string{history.EnvVar + "=" + url}, "history", "deploy/production")
	require.Zero(t, code, stderr)
	require.Empty(t, stderr)
	require.Equal(t, `WHEN                        OWNER              USER       WAITED         HELD  TOKEN  OUTCOME
2026-12-01T03:00:12Z        deploy.sh@ci-3:41  ann           12s       59m48s  45056  released
2026-12-01T02:00:00Z        deploy.sh@ci-3:41  ann           0ms       15m00s  45056  broken by lockctl@ops: it\x1b[31m hung
after 2026-12-01T01:00:00Z  deploy.sh@ci-3:41  ann   up to 5m00s  up to 9m00s  45056  unknown
2026-12-01T00:00:00Z        deploy.sh@ci-3:41  ann         250ms                      wait abandoned
`, out)
	_, out, stderr = run(t, nil, "history", "--record", url, "-n", "1", "--by", "ann", "--kind", "lock")
	require.Equal(t, "WHEN                  NAME               OWNER              USER  WAITED    HELD  TOKEN  OUTCOME\n"+
		"2026-12-01T03:00:12Z  deploy/production  deploy.sh@ci-3:41  ann      12s  59m48s  45056  released\n", out)
	require.Equal(t, "lockctl: more entries are available; use -n 0 to show all\n", stderr)
	_, out, _ = run(t, nil, "history", "--record", url, "--acts")
	require.Equal(t, "WHEN                  ACTION  KIND       NAME  BY       USER  CHANGE  REASON\n"+
		"2026-12-01T03:00:00Z  limit   semaphore  gpus  lockctl  bob   5 → 8   new machine\n", out)
	_, out, _ = run(t, nil, "stats", "--record", url, "deploy/")
	require.Equal(t, `3 holds, 1 broken, 1 with an unknown outcome, 1 abandoned wait

           SAMPLES    MEAN  P50  P99     MAX
wait time        2    6.0s    –    –     12s
hold time        2  37m24s    –    –  59m48s

BUSIEST HOUR          HOLDS
2026-12-01T01:00:00Z      1
2026-12-01T02:00:00Z      1
2026-12-01T03:00:00Z      1

NAME               KIND   HOLDS
deploy/production  mutex      3
`, out)
}

// TestStatsCountsUnknownOutcomes checks that stats shows no zeros for a store that does not report how holds end.
func TestStatsCountsUnknownOutcomes(t *testing.T) {
	t.Parallel()
	s := &fakeHistory{}
	for range 10_001 {
		s.AllHolds = append(s.AllHolds, sampleHold(func(h *recipes.HoldRecord) { h.End = recipes.EndUnknown }))
	}
	_, out, _ := run(t, nil, "stats", "--record", serveHistory(t, s))
	require.Regexp(t, `^10001 holds, 10001 with an unknown outcome\n`, out)
}

// TestStatsMarksApproximatePercentiles checks that every format identifies the percentiles that come from a histogram.
func TestStatsMarksApproximatePercentiles(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := &fakeHistory{}
	s.AllHolds = slices.Repeat([]record.Hold{sampleHold(func(*recipes.HoldRecord) {})}, 100_000)
	s.AllHolds[0].Ended.After = sampleTime // leaves one hold time too few for a histogram
	url := serveHistory(t, s)
	for format, want := range map[string]string{
		"text": `(?s)wait time +100000 +12s +~12s +~12s +12s\nhold time +99999[^~]*\nPercentiles marked with ~ are approximate, within 0.4%.\n$`,
		"json": `"waited":\s*{[^}]*"approximate":\s*true\s*},\s*"held":\s*{[^}]*"most":\s*\d+\s*}`,
		"csv":  `waited_approximate,,,,,1\r?\nhour,`,
	} {
		_, out, _ := run(t, nil, "stats", "--record", url, "-o", format)
		require.Regexp(t, want, out)
	}
}

// TestHistoryAuditFlag checks that --audit and its older name --acts are the same flag.
func TestHistoryAuditFlag(t *testing.T) {
	t.Parallel()
	url := serveHistory(t, sampleHistory())
	code, audit, stderr := run(t, nil, "history", "--record", url, "--audit")
	require.Zero(t, code, stderr)
	require.Contains(t, audit, "new machine")
	_, acts, _ := run(t, nil, "history", "--record", url, "--acts")
	require.Equal(t, audit, acts)
}

// TestHistoryExplainsEmptyResult checks that an empty result is explained on standard error, in every output format.
func TestHistoryExplainsEmptyResult(t *testing.T) {
	t.Parallel()
	full, empty := serveHistory(t, sampleHistory()), serveHistory(t, &fakeHistory{})
	for name, c := range map[string]struct {
		url  string
		args []string
		want string // %s is the type of entry
	}{
		"empty":              {empty, nil, `the history contains no %s at all; they are recorded while "lockctl console --record" is running`},
		"no match":           {full, []string{"--by", "nobody"}, "the history contains no matching %s\n"},
		"no match in period": {full, []string{"--by", "nobody", "--until", "2026-12-02T00:00:00Z"}, "the history contains no matching %s\n"},
		"too old":            {full, []string{"--until", "2026-11-01T00:00:00Z"}, "the history has no %s as old as 2026-11-01T00:00:00Z: "},
	} {
		for command, entries := range map[string]string{"history": "holds", "history --audit": "audit entries", "stats": "holds"} {
			for _, format := range []string{cmdutil.FormatText, cmdutil.FormatJSON, cmdutil.FormatCSV} {
				code, out, stderr := run(t, nil, slices.Concat(strings.Fields(command), c.args, []string{"--record", c.url, "-o", format})...)
				require.Zero(t, code, stderr)
				require.Contains(t, stderr, "lockctl: "+fmt.Sprintf(c.want, entries), "%s: %s -o %s", name, command, format)
				require.NotContains(t, out, "the history")
			}
		}
	}
}

func TestHistoryJSON(t *testing.T) {
	t.Parallel()
	url := serveHistory(t, sampleHistory())
	_, out, _ := run(t, nil, "history", "--record", url, "-o", "json")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	require.Len(t, lines, 4)
	owner := `"owner":{"program":"deploy.sh","host":"ci-3","pid":41,"user":"ann"},"id":"e-1",`
	require.JSONEq(t, `{"backend":"etcd://a:2379","name":"deploy/production","kind":"mutex","state":"ended",`+owner+`"token":"45056",
		"since":"2026-12-01T01:00:00Z","granted":"2026-12-01T01:05:00Z","granted_after":"2026-12-01T01:00:00Z",
		"ended":"2026-12-01T01:09:00Z","ended_after":"2026-12-01T01:05:00Z","end":"unknown",
		"waited_least":0,"waited_most":300,"held_least":0,"held_most":540}`, lines[2])
	require.JSONEq(t, `{"backend":"etcd://a:2379","name":"deploy/production","kind":"mutex","state":"ended",`+owner+`
		"since":"2026-12-01T00:00:00Z","ended":"2026-12-01T00:00:00.25Z","end":"session","waited":0.25}`, lines[3])
	_, out, _ = run(t, nil, "stats", "--record", url, "-o", "json")
	require.True(t, json.Valid([]byte(out)), out)
}

func TestHistoryCSVEscapesFormulas(t *testing.T) {
	t.Parallel()
	inputs := []string{
		`=HYPERLINK("http://evil.example","x")`, "+1", "-1", "@SUM(A1)", "\t=1", "\r=1", "\n=1", "＝1", `a "quoted", one`, " plain", "Jürgen 日本", "'=1", "a\nb", "",
	}
	want := []string{
		`'=HYPERLINK("http://evil.example","x")`, "'+1", "'-1", "'@SUM(A1)", `\t=1`, `\x0d=1`, `\n=1`, "'＝1", `a "quoted", one`, " plain", "Jürgen 日本", "'=1", `a\nb`, "",
	}
	s := &fakeHistory{}
	for i, text := range inputs {
		s.AllHolds = append(s.AllHolds, sampleHold(func(h *recipes.HoldRecord) {
			h.Since = h.Since.Add(-time.Duration(i) * time.Hour)
			h.Name, h.Owner.Label, h.Reason, h.Kind = text, text, text, recipes.Kind(text)
		}))
	}
	_, out, stderr := run(t, nil, "history", "--record", serveHistory(t, s), "-o", "csv")
	require.Empty(t, stderr)
	text, hasBOM := strings.CutPrefix(out, "\ufeff")
	require.True(t, hasBOM, "Excel needs a byte order mark to detect UTF-8")
	require.Equal(t, strings.Count(text, "\n"), strings.Count(text, "\r\n"))
	rows, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	require.NoError(t, err)
	require.Len(t, rows, len(inputs)+1)
	column := map[string]int{}
	for i, name := range rows[0] {
		column[name] = i
	}
	for i, row := range rows[1:] {
		for _, name := range []string{"kind", "name", "label", "reason"} {
			require.Equal(t, want[i], row[column[name]])
		}
		for _, cell := range row {
			require.False(t, strings.IndexAny(cell, "=+-@\t\r\n") == 0, cell)
		}
	}
	require.Equal(t, "2026-12-01 03:00:12", rows[1][column["granted"]])
	require.Equal(t, "12", rows[1][column["waited"]])
	_, out, _ = run(t, nil, "stats", "--record", serveHistory(t, s), "-o", "csv")
	rows, err = csv.NewReader(strings.NewReader(strings.TrimPrefix(out, "\ufeff"))).ReadAll()
	require.NoError(t, err)
	require.Contains(t, rows, []string{"holds", "", "", "", "", "14"})
}

func TestHistoryReportsUnexpectedResponses(t *testing.T) {
	t.Parallel()
	serve := func(code int, kind, text string) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", kind)
			w.WriteHeader(code)
			_, _ = w.Write([]byte(text))
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	for _, c := range []struct {
		url  string
		code int
		want string
	}{
		{serve(200, "text/html", "<html>"), cmdutil.ExitUsage, " is not a lockctl console, or its version is too old; expected an address such as http://host:8700\n"},
		{serve(200, "application/json", "{}"), cmdutil.ExitUsage, " is not a lockctl console, or its version is too old; expected an address such as http://host:8700\n"},
		{serve(200, "application/json", `{"holds":[{"back`), cmdutil.ExitUnavailable, ": unexpected EOF\n"},
		{serve(404, "text/html", "<html>"), cmdutil.ExitUsage, " is not a lockctl console, or its version is too old; expected an address such as http://host:8700\n"},
		{serve(404, "text/plain", "There is no record."), cmdutil.ExitUsage, ": There is no record.\n"},
		{serve(401, "text/plain", "log in\x1b[31m\nfirst"), cmdutil.ExitDenied, `: log in\x1b[31m` + " (set LOCKCTL_CONSOLE_TOKEN to an API token of this console)\n"},
		{serve(502, "text/plain", ""), cmdutil.ExitUnavailable, ": 502 Bad Gateway\n"},
	} {
		for _, command := range []string{"history", "stats"} {
			if command == "stats" && c.want == ": unexpected EOF\n" {
				continue
			}
			code, out, stderr := run(t, []string{history.EnvVar + "=" + strings.Replace(c.url, "://", "://ann:secret@", 1)}, command)
			require.Empty(t, out)
			require.Equal(t, c.code, code, stderr)
			require.True(t, strings.HasPrefix(stderr, "lockctl: ") && strings.HasSuffix(stderr, c.want), stderr)
			require.NotContains(t, stderr, "secret")
		}
	}
}

// A replayClient reports a fixed list of holds.
type replayClient []record.Hold

func (replayClient) Engine() string { return "etcd" }

func (p replayClient) Follow(ctx context.Context, _ recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		yield(recipes.Event{Type: recipes.EventBegun}, nil)
		for _, h := range p {
			yield(recipes.Event{Type: recipes.EventHold, Hold: h.HoldRecord}, nil)
		}
		yield(recipes.Event{Type: recipes.EventSynced}, nil)
		<-ctx.Done()
	}
}

// TestHistoryPagination reads several pages of history. Groups of seven holds share a start time, so that page
// boundaries fall between equal times.
func TestHistoryPagination(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const total = 2500
	var holds replayClient
	for i := range total {
		holds = append(holds, sampleHold(func(h *recipes.HoldRecord) {
			start := sampleTime.Add(time.Duration(i/7) * time.Second)
			h.Since, h.Granted.At, h.Ended.At, h.Token = start, start, start.Add(time.Second), uint64(i+1)
		}))
	}
	url := "sqlite:" + t.TempDir() + "/history.db"
	r, err := recordurl.Open(t.Context(), url, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, r.Close()) }()
	ctx, cancel := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer cancel()
	writing.Go(func() { _ = r.Follow(ctx, "etcd://a:2379", holds) })
	testwait.Eventually(t, "all holds to be recorded", func() bool {
		s, err := r.Stats(t.Context(), record.Query{})
		require.NoError(t, err)
		return s.Holds == total
	})
	consoleURL := serveHistory(t, r)
	code, all, stderr := run(t, nil, "history", "--record", url, "-n", "0", "-o", "json")
	require.Zero(t, code, stderr)
	require.Equal(t, total, strings.Count(all, "\n"))
	_, out, stderr := run(t, nil, "history", "--record", consoleURL, "-n", "0", "-o", "json")
	require.Empty(t, stderr)
	require.True(t, all == out, "the console and the database must return the same holds")
	_, out, stderr = run(t, nil, "history", "--record", consoleURL, "-n", "1500", "-o", "json")
	require.Equal(t, "lockctl: more entries are available; use -n 0 to show all\n", stderr)
	require.True(t, strings.HasPrefix(all, out) && strings.Count(out, "\n") == 1500)
}

func TestConsoleWithoutHistory(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "This console does not record history. To enable history, start it with --record.", http.StatusNotFound)
	}))
	defer server.Close()
	code, _, stderr := run(t, nil, "history", "--record", server.URL)
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Equal(t, "lockctl: the console at "+server.URL+" does not record history; start it with --record\n", stderr)
}
