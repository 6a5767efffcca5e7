// Command lockctl provides distributed locks, leader election, scheduled jobs, work queues and rate limits for
// shell scripts, cron and CI. It also inspects locks and serves the web console. See docs/reference/cli.md.
package main

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"github.com/lockctl/lockctl/cmd/internal/cli"
)

func main() {
	if os.Getenv("GOGC") == "" {
		deferFirstGC()
	}
	os.Exit(cli.Main(context.Background(), cli.FromOS()))
}

// deferFirstGC raises the heap size that triggers the first garbage collection from 4 MB to 16 MB. Most commands exit
// before they reach it, and would otherwise collect while they connect.
func deferFirstGC() {
	debug.SetGCPercent(400)
	afterNextGC(tuneGC)
}

// largeHeap is the live heap size, in bytes, above which tuneGC collects earlier than the default.
const largeHeap = 48 << 20

// tuneGC sets the GC percentage after each collection. A small heap may double, as usual. A large heap, such as that of
// a console with many objects, may grow by only 30%. Stacks count, because each waiter of the lock API has several.
func tuneGC() {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(max(30, int(100*largeHeap/max(live[0].Value.Uint64()+live[1].Value.Uint64(), largeHeap))))
	afterNextGC(tuneGC)
}

func afterNextGC(f func()) {
	runtime.AddCleanup(new([64]byte), func(f func()) { f() }, f) // the object is unreachable from the start
}
