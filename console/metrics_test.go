package console

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// scrapeMetrics returns the samples of a scrape, keyed by name and labels.
func scrapeMetrics(t testing.TB, url string) map[string]float64 {
	t.Helper()
	response, text := get(t, url+"/metrics")
	require.Equal(t, http.StatusOK, response.code, text)
	samples := map[string]float64{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "} "); ok && strings.HasPrefix(name, "lockctl_") {
			n, err := strconv.ParseFloat(value, 64)
			require.NoError(t, err)
			samples[strings.TrimPrefix(name, "lockctl_fleet_")+"}"] = n
		}
	}
	return samples
}

func TestMetricsDescribeObjects(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c, url := startConsole(t, nil, s)
	require.Equal(t, 0.0, scrapeMetrics(t, url)[`backend_last_seen_timestamp_seconds{backend="etcd"}`])
	old, now := time.Now().Add(-time.Hour).UTC().Format(time.RFC3339), time.Now().UTC().Format(time.RFC3339)
	jobOf := func(name, completed, outcome string) driver.Event {
		return putValue(driver.SpaceJob, name, 50, fmt.Sprintf(`{"schedule":"@every 24h0m0s","settled":%q,"completed":%q,`+
			`"last":{"tick":%q,"attempt":1,"token":"7","outcome":%q}}`, now, completed, old, outcome), appOn("ctl-1"))
	}
	s.emit(t, event(driver.Reset))
	s.emit(t, allKinds(appOn)...)
	s.emit(t,
		putEntry("db/a", "a1", 60, appOn("web-1")), putEntry("db/a", "a2", 61, appOn("web-2")), putEntry("db/b", "b1", 62, appOn("web-1")),
		putMember(driver.SpaceLock, "db/c", "c1", 63, recipes.KindMutex, `"since":"`+old+`"`, appOn("web-3")),
		jobOf("nightly", "2026-03-01T00:00:00Z", "failed"), jobOf("weekly", "2026-02-01T00:00:00Z", "completed"),
		putValue(driver.SpaceJob, "broken", 51, `7`, appOn("ctl-1")),
		putMember(driver.SpaceGroup, "lockctl/nearly-full/sessions", "s1", 53, recipes.KindGroup, `"published":{"used":9,"limit":10}`, appOn("pay-1")),
		putValue(driver.SpaceRetention, "pay/cards", 52, `{"retention_ns":1000000000,"max_keys":200,"keys":190}`, appOn("pay-1")),
	)
	s.emit(t, event(driver.Synced))
	awaitLive(t, c)
	got := scrapeMetrics(t, url)
	for name, want := range map[string]float64{
		`backend_up{backend="etcd"}`:                                                     1,
		`objects{backend="etcd",group="db/",kind="mutex"}`:                               3,
		`locks_held{backend="etcd",group="db/",kind="mutex"}`:                            3,
		`locks_held{backend="etcd",group="/",kind="lock"}`:                               1, // a custom kind of lock
		`lock_waiters{backend="etcd",group="db/",kind="mutex"}`:                          1,
		`elections{backend="etcd",group="/",kind="election",state="led"}`:                1,
		`jobs{backend="etcd",group="/",kind="job",outcome="failed"}`:                     1,
		`jobs{backend="etcd",group="/",kind="job",outcome="completed"}`:                  1,
		`job_last_completed_tick_timestamp_seconds{backend="etcd",group="/",kind="job"}`: 1769904000,
		`job_late_seconds{backend="etcd",group="/",kind="job"}`:                          0,
		`queue_items{backend="etcd",group="/",kind="queue",state="ready"}`:               1,
		`queue_items{backend="etcd",group="/",kind="queue",state="delayed"}`:             1,
		`queue_items{backend="etcd",group="/",kind="queue",state="taken"}`:               1,
		`queue_items{backend="etcd",group="/",kind="queue",state="dead"}`:                1,
		`capacity_used_ratio{backend="etcd",group="pay/",kind="once"}`:                   0.95,
		`objects{backend="etcd",group="/",kind="register"}`:                              1,
	} {
		require.Contains(t, got, name)
		require.Equal(t, want, got[name], name)
	}
	putAt := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	require.InDelta(t, time.Since(putAt).Seconds(), got[`queue_oldest_item_age_seconds{backend="etcd",group="/",kind="queue"}`], 60)
	require.InDelta(t, 60, got[`lock_longest_wait_seconds{backend="etcd",group="db/",kind="mutex"}`], 50)
	require.NotContains(t, got, `limiter_tokens_total{backend="etcd",group="/",kind="limiter",outcome="admitted"}`, "usage from before the console started is not counted")
	testwait.Eventually(t, "the Once and the session to be problems", func() bool {
		return scrapeMetrics(t, url)[`lockctl_problems{backend="etcd",rule="nearly-full",severity="critical"}`] == 2
	})
	require.NotContains(t, got, `capacity_used_ratio{backend="etcd",group="/",kind="once"}`, "unknown")
	for name := range got {
		require.NotContains(t, name, "boss", "custom kinds would make the label unbounded")
	}
}

// TestMetricsTrackChanges checks the metrics after a hold ends, a limiter is used and a backend becomes unreachable.
func TestMetricsTrackChanges(t *testing.T) {
	t.Parallel()
	candidate := putMember(driver.SpaceLock, "main", "e1", 11, recipes.KindElection, `"published":{"priority":3}`, appOn("ctl-1"))
	limiter := putValue(driver.SpaceRate, "api", 40, limiterRecord(500, 20), appOn("api-1"))
	c, url, s := startSynced(t, nil, candidate, limiter)
	const elections, tokens = `elections{backend="etcd",group="/",kind="election",state=`, `limiter_tokens_total{backend="etcd",group="/",kind="limiter",outcome=`
	const holds = `hold_duration_seconds_bucket{backend="etcd",group="db/",kind="mutex",le="86400"}`
	require.Equal(t, 1.0, scrapeMetrics(t, url)[elections+`"leaderless"}`])

	next := putValue(driver.SpaceRate, "api", 41, limiterRecord(530, 21), appOn("api-1"))
	malformed := putValue(driver.SpaceRate, "junk", 41, strings.ReplaceAll(limiterRecord(0, 0), `"admitted":0`, `"admitted":9223372036854775807`), appOn("api-1"))
	s.emit(t, deletionOf(candidate), next, deletionOf(limiter), malformed, putEntry("db/a", "a1", 60, appOn("web-1")))
	var got map[string]float64
	eventually(t, "the lock should be held", func() bool {
		got = scrapeMetrics(t, url)
		return got[`locks_held{backend="etcd",group="db/",kind="mutex"}`] == 1
	})
	s.emit(t, deleteEntry("db/a", "a1"))
	eventually(t, "the hold should be counted", func() bool { got = scrapeMetrics(t, url); return got[holds] == 1 })
	require.Equal(t, 1.0, got[elections+`"deserted"}`])
	require.Equal(t, 0.0, got[elections+`"leaderless"}`])
	require.Equal(t, 30.0, got[tokens+`"admitted"}`])
	require.Equal(t, 1.0, got[tokens+`"refused"}`])
	require.Contains(t, got, `locks_held{backend="etcd",group="db/",kind="mutex"}`, "the series remains after the release")

	s.emit(t, connectionLost("gone fishing"))
	eventually(t, "the backend should be down", func() bool { got = scrapeMetrics(t, url); return got[`backend_up{backend="etcd"}`] == 0 })
	require.InDelta(t, time.Now().Unix(), got[`backend_last_seen_timestamp_seconds{backend="etcd"}`], 60)
	require.Equal(t, 1.0, got[holds], "histograms survive an outage")
	require.NotContains(t, got, elections+`"deserted"}`, "gauges are omitted during an outage")
	require.NotContains(t, got, `lockctl_problems{backend="etcd",rule="lock-held",severity="warning"}`, "zero would be a guess")
	require.Contains(t, got, `lockctl_problems{backend="etcd",rule="backend-away",severity="critical"}`)
	_, page := get(t, url+"/")
	require.NotContains(t, page, "Nothing is frozen")

	again := putValue(driver.SpaceRate, "api", 42, limiterRecord(5, 0), appOn("api-1"))
	s.load(t, candidate, again)
	awaitLive(t, c)
	got = scrapeMetrics(t, url)
	require.Equal(t, 0.0, got[elections+`"deserted"}`])
	require.Equal(t, 35.0, got[tokens+`"admitted"}`], "a recreated limiter adds to the counter")
}

func TestMetricsCardinalityIsBounded(t *testing.T) {
	t.Parallel()
	_, url, _ := startSynced(t, nil, generate(3000, func(i int) driver.Event {
		return putEntry(fmt.Sprintf("%d/x", i), "a", uint64(i+1), appOn("web-1"))
	})...)
	require.Less(t, len(scrapeMetrics(t, url)), 1000)
}

// TestMetricsFormatAndHosts scrapes as Prometheus does: in the OpenMetrics format, compressed, and by a service's host
// name.
func TestMetricsFormatAndHosts(t *testing.T) {
	t.Parallel()
	_, url := startConsole(t, &Options{BasePath: "/locks"}, newFakeStore("etcd"))
	url += "/locks"
	response, body := fetch(t, http.MethodGet, url+"/metrics", http.Header{
		"Accept": {"application/openmetrics-text;version=1.0.0"}, "Accept-Encoding": {"gzip"}, "Host": {"console:8700"},
	})
	require.Equal(t, http.StatusOK, response.code)
	require.Contains(t, response.header.Get("Content-Type"), "application/openmetrics-text")
	require.Equal(t, []string{"gzip"}, response.header["Content-Encoding"])
	text := must(io.ReadAll(must(gzip.NewReader(strings.NewReader(body)))))
	require.Contains(t, string(text), "lockctl_fleet_backend_up")
	require.True(t, strings.HasSuffix(string(text), "# EOF\n"))
	for host, want := range map[string]int{
		"lockctl.monitoring.svc": http.StatusOK, "lockctl.monitoring.svc.cluster.local:8700": http.StatusOK, "CONSOLE.internal.": http.StatusOK,
		"ops.example.com": http.StatusMisdirectedRequest, "local.example.com": http.StatusMisdirectedRequest,
	} {
		response, body := fetch(t, http.MethodGet, url+"/metrics", http.Header{"Host": {host}})
		require.Equal(t, want, response.code, host)
		if want != http.StatusOK {
			require.Contains(t, body, "--allow-host")
		}
		response, _ = fetch(t, http.MethodGet, url+"/api/locks", http.Header{"Host": {host}})
		require.Equal(t, http.StatusMisdirectedRequest, response.code, host)
	}
}

// TestReadinessFollowsConsoleLifecycle checks that readiness depends on the console's state, not on whether backends
// are reachable.
func TestReadinessFollowsConsoleLifecycle(t *testing.T) {
	t.Parallel()
	ready := func(url string) (int, string) {
		response, body := fetch(t, http.MethodGet, url+"/locks/readyz", http.Header{"Host": {"balancer.example"}})
		return response.code, strings.TrimSpace(body)
	}
	s := newFakeStore("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: newWatchClient(t, s)}, {Name: "silent", Client: newWatchClient(t, newFakeStore("zookeeper"))}}, &Options{BasePath: "/locks"}))
	url := listen(t, c)
	stop := runConsole(t, c)
	code, body := ready(url)
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Equal(t, `{"status":"starting"}`, body)
	s.emit(t, connectionLost("gone fishing"))
	eventually(t, "the console should be ready", func() bool { code, _ = ready(url); return code == http.StatusOK })
	stop()
	code, body = ready(url)
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Equal(t, `{"status":"stopped"}`, body)
}

// BenchmarkMetrics scrapes 50,000 locks, a tenth of which have a waiter.
func BenchmarkMetrics(b *testing.B) {
	s := newFakeStore("etcd")
	c, _ := startConsole(b, nil, s)
	s.emit(b, event(driver.Reset))
	for i := range 50_000 {
		name := fmt.Sprintf("team-%d/lock-%d", i%40, i)
		s.emit(b, putEntry(name, "a", uint64(2*i+1), appOn("web-1")))
		if i%10 == 0 {
			s.emit(b, putEntry(name, "b", uint64(2*i+2), appOn("web-2")))
		}
	}
	s.emit(b, event(driver.Synced))
	awaitLive(b, c)
	var locked time.Duration
	for b.Loop() {
		begin := time.Now()
		c.model.View(func(tx live.Tx) { tx.All() })
		locked += time.Since(begin)
		recorder := httptest.NewRecorder()
		c.ServeHTTP(recorder, httptest.NewRequest(http.MethodGet, "http://localhost/metrics", nil))
		require.Equal(b, http.StatusOK, recorder.Code)
	}
	b.ReportMetric(float64(locked.Microseconds())/1e3/float64(b.N), "locked-ms/op")
}
