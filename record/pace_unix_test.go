//go:build unix

package record_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// BenchmarkPace records 500 complete holds per second. One operation is one second, and %core is the process's CPU
// usage.
func BenchmarkPace(b *testing.B) {
	forEachDialect(b, func(b *testing.B, d database) {
		r := d.record(b, d.open(b), nil)
		const perSecond = 500
		paced := func(yield func(recipes.Event) bool) {
			start, n := time.Now(), 0
			for e := range traffic(b.N * perSecond) {
				n++
				if n%20 == 0 {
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
	})
}

// cpuTime returns the CPU time that this process has used.
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
