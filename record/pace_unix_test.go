//go:build unix

package record_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// BenchmarkPace records 500 complete holds per second. One operation is one second, and %core is the process's CPU
// usage.
func BenchmarkPace(b *testing.B) {
	pace := func(b *testing.B, r *record.Record) {
		const perSecond = 500
		paced := func(yield func(recipes.Event) bool) {
			start, n := time.Now(), 0
			for e := range traffic(b.N * perSecond) {
				if n++; n%20 == 0 {
					time.Sleep(time.Until(start.Add(time.Duration(n) * time.Second / (2 * perSecond))))
				}
				if !yield(e) {
					return
				}
			}
		}
		before := cpuTime(b)
		start := time.Now()
		require.NoError(b, r.Follow(b.Context(), "prod", script(paced)))
		b.ReportMetric(100*(cpuTime(b)-before).Seconds()/time.Since(start).Seconds(), "%core")
	}
	b.Run("SQLite", func(b *testing.B) { pace(b, database{dialect: record.SQLite}.record(b, openSQLite(b), nil)) })
	b.Run("PostgreSQL", func(b *testing.B) {
		pace(b, database{dialect: record.PostgreSQL}.record(b, openDB(b, "pgx", pgserver.Start(b).Database(b)), nil))
	})
}

// cpuTime returns the CPU time that this process has used.
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
