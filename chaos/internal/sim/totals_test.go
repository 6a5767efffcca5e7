package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/chaos/internal/history"
)

// totals sums up the outcomes of concurrent runs.
type totals struct {
	mu                       sync.Mutex
	runs, failed, operations int
	simulated                time.Duration
	seen                     map[string]int // how often each fault fired, each check had a case, and each way to acquire succeeded
}

func newTotals() *totals { return &totals{seen: map[string]int{"upgrade": 0}} }

// add returns the number of runs so far.
func (total *totals) add(out Outcome) int {
	total.mu.Lock()
	defer total.mu.Unlock()
	total.runs++
	total.failed += min(1, len(out.Violations))
	total.operations += out.Counts.Operations
	total.simulated += out.History[len(out.History)-1].T
	for _, name := range Faults() {
		total.seen["fault "+name] += out.Fired[name]
	}
	for _, name := range append([]string{"cause", "cancel", "overlap", "fence"}, check.Checks...) {
		total.seen["check "+name] += out.Counts.Cases[name]
	}
	for _, e := range out.History {
		switch {
		case e.Type == history.Called:
			total.seen["grant "+cmp.Or(e.Via, e.Kind)] += 0
		case e.Type == history.Granted:
			total.seen["grant "+cmp.Or(e.Via, e.Kind)]++
		case e.Type == history.Upgraded && e.Err == "":
			total.seen["upgrade"]++
		}
	}
	return total.runs
}

func (total *totals) neverSeen() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(total.seen)), func(name string) bool { return total.seen[name] > 0 })
}

func (total *totals) String() string {
	return fmt.Sprintf("runs: %d, failed: %d, operations: %d, simulated time: %v", total.runs, total.failed, total.operations, total.simulated.Round(time.Second))
}
