package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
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
	seen                     map[string]int // how often each fault fired, each path ran, each check had a case, and each way to acquire succeeded
}

// outcomes recognizes the results that must occur, other than a grant for each way to acquire.
var outcomes = map[string]func(history.Event) bool{
	"upgrade":                 func(e history.Event) bool { return e.Type == history.Upgraded && e.Err == "" },
	"second member of a pool": func(e history.Event) bool { return e.Type == history.Granted && slices.Index(e.IDs, e.Name) > 0 },
	"superseded by a waiter":  func(e history.Event) bool { return e.Newer != 0 && strings.Contains(e.Err, "is waiting") },
	"superseded by a holder":  func(e history.Event) bool { return e.Newer != 0 && strings.Contains(e.Err, "already acquired") },
	"reused hold":             func(e history.Event) bool { return e.Type == history.Granted && e.Reused },
	"canceled hold":           func(e history.Event) bool { return e.Type == history.Canceled && len(e.IDs) > 0 },
	"evicted waiter":          func(e history.Event) bool { return e.Type == history.Canceled && e.N > 0 },
	"lost attachment":         func(e history.Event) bool { return e.Type == history.Attached && e.Err != "" },
}

func newTotals() *totals {
	total := &totals{seen: map[string]int{}}
	for name := range outcomes {
		total.seen[name] = 0
	}
	return total
}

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
	for _, name := range Paths() {
		total.seen[name] += out.Fired[name]
	}
	for _, name := range append([]string{"cause", "cancel", "overlap", "fence", "builds", "rollback", "superseded", "id", "retry", "canceled", "attach", "work", "stranded", "evicted", "order", "final", "health", "shadow", "nested", "shutdown"}, check.Checks...) {
		total.seen["check "+name] += out.Counts.Cases[name]
	}
	for _, e := range out.History {
		for name, occurred := range outcomes {
			if occurred(e) {
				total.seen[name]++
			}
		}
		switch e.Type {
		case history.Called:
			total.seen["grant "+cmp.Or(e.Via, e.Kind)] += 0
		case history.Granted:
			total.seen["grant "+cmp.Or(e.Via, e.Kind)]++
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
