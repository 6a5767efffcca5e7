// Command lockctl provides distributed locks, leader election, scheduled jobs, work queues and rate limits for
// shell scripts, cron and CI. It also inspects locks and serves the web console. See docs/reference/cli.md.
package main

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"github.com/lockctl/lockctl/internal/cli"
)

func main() {
	if os.Getenv("GOGC") == "" {
		collectLater()
	}
	os.Exit(cli.Main(context.Background(), cli.FromOS()))
}

// collectLater lets the heap grow to 16 MB before garbage is collected for the first time, instead of 4: most commands
// have ended by then, and the collector would run while they connect.
func collectLater() {
	debug.SetGCPercent(400)
	afterCollection(pace)
}

// spareHeap is how many bytes of garbage are not worth a collection ahead of the usual time.
const spareHeap = 48 << 20

// pace has a large heap, such as that of a console of many objects, grow by half until the next collection, and a
// small one double, as usual.
func pace() {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(max(50, int(100*spareHeap/max(live[0].Value.Uint64(), spareHeap))))
	afterCollection(pace)
}

func afterCollection(f func()) {
	runtime.AddCleanup(new([64]byte), func(f func()) { f() }, f) // garbage from the start
}
