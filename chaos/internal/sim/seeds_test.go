package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
)

// settings are the variables of "make sim", which it passes with the prefix SIM_.
type settings struct {
	first, seeds, count uint64
	strict              bool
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
		strict: number("STRICT", 0, 0, 1) == 1, dir: os.Getenv("SIM_DIR"),
	}
}

// maxFailures is the number of failed runs after which no further run starts.
const maxFailures = 10

func TestSeeds(t *testing.T) {
	set, total := readSettings(t), newTotals()
	report := t.Log
	if set.dir != "" { // the test's log would appear only at the end
		report = func(args ...any) { fmt.Println(args...) }
	}
	var started, failed atomic.Uint64
	var runners sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		runners.Go(func() {
			for n := started.Add(1); n <= set.seeds*set.count && failed.Load() < maxFailures; n = started.Add(1) {
				s := NewScenario(set.first + (n-1)%set.seeds)
				t.Run(fmt.Sprint(s.seed), func(t *testing.T) {
					out := Run(t, s)
					if set.strict {
						out.Violations = append(out.Violations, out.Known...)
					}
					if len(out.Violations) > 0 {
						failed.Add(1)
						t.Fail()
						report(describeFailure(t, set, s, out))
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
	if set.first == 1 && set.seeds >= Cycle && total.runs >= Cycle && !t.Failed() {
		require.Empty(t, total.neverSeen(), "the seeds must exercise every fault, check and way to acquire")
	}
}

// describeFailure saves the whole history, because another run of the seed may differ.
func describeFailure(t *testing.T, set settings, s Scenario, out Outcome) string {
	var text, all strings.Builder
	fmt.Fprintln(&text, "FAILED", s)
	check.Explain(&text, out.History, out.Violations)
	for _, e := range out.History {
		fmt.Fprintln(&all, e.Format(out.History[0].T))
	}
	dir := cmp.Or(set.dir, os.TempDir())
	require.NoError(t, os.MkdirAll(dir, 0o755), text.String())
	file, err := os.CreateTemp(dir, fmt.Sprintf("seed-%d-*.txt", s.seed))
	require.NoError(t, err, text.String())
	_, err = fmt.Fprintf(file, "%s\n%s", &text, &all)
	require.NoError(t, errors.Join(err, file.Close()), text.String())
	fmt.Fprintf(&text, "full history: %s\nto try again: make sim SEED=%d SEEDS=1 COUNT=20", file.Name(), s.seed)
	if set.strict {
		text.WriteString(" STRICT=1")
	}
	return text.String() + "\n"
}
