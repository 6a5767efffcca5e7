package sim

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/chaos/internal/history"
)

func TestMain(m *testing.M) {
	// Stack traces then show the seed. A go:debug directive does not accept this setting.
	if err := os.Setenv("GODEBUG", "tracebacklabels=1,"+os.Getenv("GODEBUG")); err != nil {
		panic(err)
	}
	slog.SetDefault(slog.New(slog.DiscardHandler)) // the faults make clients warn, which would bury the results
	m.Run()
}

// settings are the variables of "make sim", which it passes with the prefix SIM_.
type settings struct {
	first, seeds, count uint64
	dir                 string // for the histories of failed runs; empty except under "make sim"
}

func readSettings(t *testing.T) settings {
	number := func(name string, fallback, least, most uint64) uint64 {
		text := strings.TrimSpace(os.Getenv("SIM_" + name))
		if text == "" {
			return fallback
		}
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil || n < least || n > most {
			t.Fatalf("%s must be a whole number from %d to %d, not %q", name, least, most, text)
		}
		return n
	}
	return settings{
		first: number("SEED", 1, 0, math.MaxInt64), seeds: number("SEEDS", Cycle, 1, 1e9), count: number("COUNT", 1, 1, 1e9),
		dir: os.Getenv("SIM_DIR"),
	}
}

// maxFailures is the number of failed runs after which no further run starts.
const maxFailures = 10

func TestSeeds(t *testing.T) {
	set, total := readSettings(t), newTotals()
	ctx, report := t.Context(), t.Log
	if set.dir != "" {
		report = func(args ...any) { fmt.Println(args...) } // the test's log would appear only at the end
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, os.Interrupt)
		context.AfterFunc(ctx, stop) // a second Ctrl-C does not wait for the runs in progress
	}
	report(fmt.Sprintf("running seeds %d to %d (runs of each: %d)", set.first, set.first+set.seeds-1, set.count))
	var started, failed atomic.Uint64
	var runners sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		runners.Go(func() {
			for n := started.Add(1); n <= set.seeds*set.count && failed.Load() < maxFailures && ctx.Err() == nil; n = started.Add(1) {
				s := NewScenario(set.first + (n-1)%set.seeds)
				t.Run(fmt.Sprint(s.seed), func(t *testing.T) {
					out := Run(t, s)
					if len(out.Violations) > 0 {
						failed.Add(1)
						t.Fail()
						report(describeFailure(set, s, out))
					}
					if runs := total.add(out); runs%20 == 0 {
						report(fmt.Sprintf("finished %d of %d runs", runs, set.seeds*set.count))
					}
				})
			}
		})
	}
	runners.Wait()
	if failed.Load() >= maxFailures {
		report("stopped early because of the failures")
	}
	report(total)
	if ctx.Err() != nil {
		t.Fatal("interrupted")
	}
	if set.first == 1 && set.seeds >= Cycle && total.runs >= Cycle && !t.Failed() {
		require.Empty(t, total.neverSeen(), "the seeds must exercise every fault, path, check and way to acquire")
	}
}

func describeFailure(set settings, s Scenario, out Outcome) string {
	var text strings.Builder
	fmt.Fprintln(&text, "FAILED", s)
	check.Explain(&text, out.History, out.Violations)
	if path, err := saveHistory(cmp.Or(set.dir, os.TempDir()), s, text.String(), out.History); err != nil {
		fmt.Fprintln(&text, "cannot save the full history:", err)
	} else {
		fmt.Fprintln(&text, "full history:", path)
	}
	fmt.Fprintf(&text, "to try again: make sim SEED=%d SEEDS=1 COUNT=20", s.seed)
	return text.String() + "\n"
}

// saveHistory writes a new file, because another run of the seed may differ.
func saveHistory(dir string, s Scenario, summary string, events []history.Event) (path string, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	file, err := os.CreateTemp(dir, fmt.Sprintf("seed-%d-*.txt", s.seed))
	if err != nil {
		return "", err
	}
	w := bufio.NewWriter(file)
	fmt.Fprintln(w, summary)
	for _, e := range events {
		fmt.Fprintln(w, e.Format(events[0].T))
	}
	return file.Name(), errors.Join(w.Flush(), file.Close())
}
