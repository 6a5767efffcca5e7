//go:build unix

package console

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	benchHolds = 5_000_000
	// benchSpan is the longest period of the contention page plus its previous period, so that page reads every hold.
	benchSpan = 60 * 24 * time.Hour
	// benchLock has about one in eight of all holds.
	benchLock = "orders/customer-000"
)

// benchPolicy restricts bob to a fifth of the names and one exact name.
const benchPolicy = `
rules:
  - users: [ann]
    may: [see, see-values, ask]
  - users: [bob]
    names: ["orders/customer-1*", ` + benchLock + `]
    may: [see]
`

// BenchmarkHistoryPages loads the pages that read the history database, which has 5 million holds. Recording them takes
// several minutes. To reuse them, or to measure PostgreSQL, set BENCH_RECORD to the URL of a dedicated database.
func BenchmarkHistoryPages(b *testing.B) {
	history, newest := openBenchHistory(b)
	started := time.Now()
	c := must(New([]Backend{{Name: "prod", Client: newWatchClient(b, newFakeStore("etcd"))}}, &Options{
		Record: history, Access: parsePolicy(benchPolicy), TrustedProxies: loopback,
		Now: func() time.Time { return newest.Add(time.Since(started)) },
	}))
	b.Cleanup(func() {
		c.model.Close()
		c.scopes.wait()
	})
	c.watchers[0].Synced()
	c.trends.timeout = historyTimeout // measure the charts, not the note that replaces them
	const object = "?backend=prod&kind=mutex&name="
	for _, page := range [][2]string{
		{"overview", "/"},
		{"contention-1h", "/contention?period=1h"},
		{"contention-24h", "/contention?period=24h"},
		{"contention-7d", "/contention?period=7d"},
		{"contention-30d", "/contention?period=30d"},
		{"contention-30d-name", "/contention?period=30d&name=" + benchLock},
		{"timeline-1h", "/timeline?at=20d"},
		{"timeline-24h", "/timeline?span=24h"},
		{"timeline-24h-all", "/timeline?span=24h&show=all"},
		{"timeline-60d", "/timeline?span=60d"},
		{"timeline-60d-prefix", "/timeline?span=60d&prefix=orders/customer-1"},
		{"timeline-60d-host", "/timeline?span=60d&host=worker-7"},
		{"audit", "/audit"},
		{"search", "/search?q=customer-10"},
		{"object", "/object" + object + benchLock},
		{"history", "/history" + object + benchLock},
		{"history-30d", "/history" + object + benchLock + "&span=30d"},
		{"history-quiet", "/history" + object + "orders/customer-199"},
	} {
		for _, user := range [][2]string{{"unrestricted", "ann"}, {"restricted", "bob"}} {
			b.Run(page[0]+"/"+user[0], func(b *testing.B) { benchmarkPage(b, c, page[1], user[1]) })
		}
	}
}

// benchmarkPage reports the median and the longest time to serve a page, and the mean CPU time of this process.
func benchmarkPage(b *testing.B, c *Console, path, user string) {
	var times []time.Duration
	before := processCPU(b)
	for b.Loop() {
		clear(c.trends.results)
		request, response := requestAs(user, path), httptest.NewRecorder()
		start := time.Now()
		c.ServeHTTP(response, request)
		times = append(times, time.Since(start))
		require.Equal(b, http.StatusOK, response.Code, response.Body.String())
	}
	slices.Sort(times)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(times[len(times)/2].Seconds()*1000, "median-ms")
	b.ReportMetric(times[len(times)-1].Seconds()*1000, "max-ms")
	b.ReportMetric((processCPU(b)-before).Seconds()*1000/float64(len(times)), "cpu-ms")
}

func processCPU(b *testing.B) time.Duration {
	var usage syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// openBenchHistory returns the history and the time of its newest hold. It records the holds if the database is empty.
func openBenchHistory(b *testing.B) (history *recordurl.Record, newest time.Time) {
	url := cmp.Or(os.Getenv("BENCH_RECORD"), "sqlite:"+filepath.Join(b.TempDir(), "history.db"))
	history = must(recordurl.Open(b.Context(), url, &recordurl.Options{Options: record.Options{Keep: 2 * benchSpan, Size: 10 << 30}}))
	b.Cleanup(func() { require.NoError(b, history.Close()) })
	if must(history.Stats(b.Context(), record.Query{})).Holds == 0 {
		require.NoError(b, history.Follow(b.Context(), "prod", syntheticFleet{time.Now()}))
	}
	stats := must(history.Stats(b.Context(), record.Query{}))
	require.EqualValues(b, benchHolds, stats.Holds, "BENCH_RECORD has other or incomplete data; use an empty database")
	for h, err := range history.Holds(b.Context(), record.Query{Limit: 1}) {
		require.NoError(b, err)
		newest = h.Since
	}
	return history, newest
}

// A syntheticFleet is a record.Follower in which 100 processes hold 500 locks, evenly spread over benchSpan. It adds an
// abandoned wait and an audit entry for every 100 holds.
type syntheticFleet struct{ end time.Time }

func (syntheticFleet) Engine() string { return "synthetic" }

func (f syntheticFleet) Follow(context.Context, recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		random := rand.New(rand.NewPCG(1, 2))
		var position recipes.Position
		position.Service = "synthetic"
		more := yield(recipes.Event{Type: recipes.EventBegun, Position: position}, nil) && yield(recipes.Event{Type: recipes.EventSynced}, nil)
		for i := 0; more && i < benchHolds; i++ {
			h := f.hold(i, random)
			if more = yield(recipes.Event{Type: recipes.EventHold, Hold: h}, nil); !more || i%100 != 0 {
				continue
			}
			h.Token, h.Granted = h.Token+1, recipes.Moment{}
			act := recipes.Act{Do: recipes.ActAsk, Kind: h.Kind, Name: h.Name, By: h.Owner, At: h.Since, Reason: "an urgent order is waiting"}
			position.At, position.Revision = h.Since, uint64(i)
			more = yield(recipes.Event{Type: recipes.EventHold, Hold: h}, nil) && yield(recipes.Event{Type: recipes.EventAct, Act: act}, nil) &&
				yield(recipes.Event{Type: recipes.EventReached, Position: position}, nil)
		}
	}
}

// hold returns the ith hold. Locks with low numbers are busier, and waits grow over time.
func (f syntheticFleet) hold(i int, random *rand.Rand) recipes.HoldRecord {
	exponential := func(mean time.Duration) time.Duration { return time.Duration(random.ExpFloat64() * float64(mean)) }
	process, rank := random.IntN(100), random.Float64()
	session := fmt.Sprintf("694d%012x", process)
	since := f.end.Add(-time.Minute - benchSpan + benchSpan/benchHolds*time.Duration(i))
	granted := since.Add(exponential(3 * time.Millisecond))
	if random.IntN(5) == 0 {
		granted = granted.Add(exponential(200*time.Millisecond + 100*time.Duration(i)))
	}
	h := recipes.HoldRecord{
		Kind: recipes.KindMutex, Name: fmt.Sprintf("orders/customer-%03d", int(500*rank*rank*rank)), ID: fmt.Sprint(session, "-", i), Session: session,
		Owner: recipes.Owner{Program: "order-service", Host: fmt.Sprint("worker-", process), PID: 1000 + process, User: "app"},
		Token: uint64(benchHolds+i) << 12, Since: since, Granted: recipes.Moment{At: granted},
		Ended: recipes.Moment{At: granted.Add(exponential(300 * time.Millisecond))}, End: recipes.EndReleased,
	}
	if random.IntN(5000) == 0 {
		h.End = recipes.EndSession
	}
	return h
}
