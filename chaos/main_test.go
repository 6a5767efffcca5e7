//go:build linux

package main

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/process"
	"github.com/lockctl/lockctl/chaos/internal/worker"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

func TestMain(m *testing.M) {
	if runIfChild(os.Args[1:], os.Stdin, os.Stderr) {
		return
	}
	goleak.VerifyTestMain(m)
}

// testOptions returns the options for a short run whose child processes use the test binary.
func testOptions(t *testing.T, engine, profile string) Options {
	t.Helper()
	tier.Long(t)
	testserver.Check(t, process.CheckInstalled(engine))
	o, err := defaultOptions(engine, profile)
	require.NoError(t, err)
	o.Log = testLog{t}
	o.Dir, err = os.MkdirTemp("", "chaos") // t.TempDir's path is too long for a Unix socket
	require.NoError(t, err)
	o.SocketDir = o.Dir
	t.Cleanup(func() {
		if !t.Failed() {
			require.NoError(t, os.RemoveAll(o.Dir))
		}
	})
	return o
}

// testSeed returns CHAOS_SEED, or a random seed if it is not set.
func testSeed(t *testing.T) uint64 {
	t.Helper()
	s, err := parseSeed(os.Getenv("CHAOS_SEED"))
	require.NoError(t, err)
	t.Logf("seed %d; set CHAOS_SEED=%d to repeat the same faults", s, s)
	return s
}

// testLog forwards a run's output to the test log.
type testLog struct{ t *testing.T }

func (l testLog) Write(p []byte) (int, error) {
	l.t.Log(strings.TrimRight(string(p), "\n"))
	return len(p), nil
}

// runTimeout is far longer than a short run should take.
const runTimeout = 15 * time.Minute

func runToCompletion(t *testing.T, o Options) *Outcome {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), runTimeout)
	defer cancel()
	out, err := Run(ctx, o)
	require.NoError(t, err, "history and logs are in %s", o.Dir)
	printOutcome(o.Log, out)
	return out
}

// requireNoViolations fails the test if the run found violations, even if a server's data loss may explain them.
func requireNoViolations(t *testing.T, out *Outcome) {
	t.Helper()
	if out.Inconclusive() {
		t.Errorf("a %s server lost committed data, which may have caused the violations; see docs/reference/stores.md#zookeeper-versions", out.Options.Engine)
	}
	require.Empty(t, out.Result.Violations, "history and logs are in %s", out.Options.Dir)
}

// This is a smoke test of the harness, for use between soak runs. It kills a server, pauses a holder and writes
// malformed data.
func TestShortRunFindsNoViolations(t *testing.T) {
	t.Parallel()
	o := testOptions(t, "etcd", fastProfile)
	o.Seed = 1
	o.Workers = 2
	o.Loops = []worker.Loop{{Kind: history.Mutex, Name: "crowded", Times: 6, Apart: true}, {Kind: history.Queue, Name: "work"}}
	o.Faults, o.Each = []string{"kill-leader", "pause-client", "rubbish"}, true
	o.Margin = 2 * time.Minute // other tests share the machine
	out := runToCompletion(t, o)
	requireNoViolations(t, out)
	for _, name := range []string{"exclusion", "tokens", "model", "items"} {
		require.Positive(t, out.Result.Counts.Cases[name], "check %s examined no cases", name)
	}
	for _, name := range o.Faults {
		require.Positive(t, out.Result.Counts.Faults[name], name)
	}
}

// This is a smoke test of the harness on a database. The server crashes while lease clients and queue clients contend.
func TestShortRunOnDatabases(t *testing.T) {
	t.Parallel()
	for _, engine := range []string{"postgres", "redis"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			o := testOptions(t, engine, fastProfile)
			o.Seed, o.Workers = 1, 2
			o.Loops = []worker.Loop{
				{Kind: history.Mutex, Name: "mixed", Yield: true}, {Kind: history.Lease, Name: "mixed", Yield: true}, {Kind: history.Queue, Name: "work"},
			}
			o.Faults, o.Each = []string{"crash-server", history.ExpireSession}, true
			o.Margin = 2 * time.Minute // other tests share the machine
			out := runToCompletion(t, o)
			requireNoViolations(t, out)
			for _, kind := range []string{history.Mutex, history.Lease, history.Queue} {
				require.Positive(t, out.Result.Counts.Grants[kind], kind)
			}
			for _, name := range o.Faults {
				require.Positive(t, out.Result.Counts.Faults[name], name)
			}
		})
	}
}

// Every fault of an ensemble either runs on a database or is reported as omitted.
func TestDatabaseFaultsAreDeclared(t *testing.T) {
	t.Parallel()
	applied := faultNames(databaseFaults())
	require.Subset(t, faultNames(faults()), ensembleOnlyFaults)
	for _, name := range faultNames(faults()) {
		require.NotEqual(t, slices.Contains(applied, name), slices.Contains(ensembleOnlyFaults, name), name)
	}
	out := exampleOutcome()
	out.Omitted = ensembleOnlyFaults
	path := t.TempDir() + "/page.html"
	require.NoError(t, writeReport(path, out))
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Contains(t, string(page), "do not apply to a single server: kill-leader, kill-follower,")
}

// TestFaults injects every fault at least once.
func TestFaults(t *testing.T) {
	soak.Only(t)
	for _, engine := range []string{"etcd", "zookeeper", "postgres", "postgres-standby", "mariadb", "redis"} {
		t.Run(engine, func(t *testing.T) {
			o := testOptions(t, engine, fastProfile)
			o.Seed, o.Each = testSeed(t), true
			checks := check.Checks
			if engine == "postgres-standby" {
				o.Duration = 2 * time.Minute // long enough to promote a rebuilt standby
				// Commits are blocked for much of the run, so rare operations such as freezes may never succeed.
				checks = []string{"exclusion", "tokens", "terms", "items", "counter", "once", "latch", "model"}
			}
			out := runToCompletion(t, o)
			requireNoViolations(t, out)
			for _, name := range checks {
				require.Positive(t, out.Result.Counts.Cases[name], "check %s examined no cases", name)
			}
			for _, f := range o.allFaults() {
				if unsupported := strings.Contains(strings.Join(out.Left, " "), f.name); !unsupported {
					require.Positive(t, out.Result.Counts.Faults[f.name], f.name)
				}
			}
		})
	}
}

// TestMutants checks that the harness detects each mutation, and finds nothing in the correct driver. The bugs depend
// on timing, so a mutation gets several runs.
func TestMutants(t *testing.T) {
	soak.Only(t)
	for _, engine := range []string{"etcd", "postgres", "postgres-standby", "mariadb", "redis"} {
		for _, tc := range mutationTests(engine) {
			t.Run(engine+"/"+tc.mutation, func(t *testing.T) { testMutation(t, engine, tc) })
		}
	}
}

func testMutation(t *testing.T, engine string, tc mutationTest) {
	const runs = 3
	for i := range runs {
		o := testOptions(t, engine, fastProfile)
		o.Seed = testSeed(t) + uint64(i)
		out := runToCompletion(t, tc.options(o))
		if len(tc.wantChecks) == 0 {
			require.Empty(t, out.Result.Violations)
			return
		}
		if slices.ContainsFunc(out.Result.Violations, func(v check.Violation) bool {
			return slices.Contains(tc.wantChecks, v.Check)
		}) {
			return
		}
	}
	t.Errorf("none of the checks %v detected the bug in %d runs", tc.wantChecks, runs)
}

func TestReportShowsViolationAndCommand(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/page.html"
	require.NoError(t, writeReport(path, exampleOutcome()))
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	for _, part := range []string{">1 violation<", "go run ./chaos -engine etcd -duration 1m0s -seed 7", "kill-leader", "was granted while", "mutex hot w1", "etcd 3.7.3"} {
		require.Contains(t, string(page), part)
	}
}

func TestBadFlagsExitWithCode2(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"-engine"}, {"-faults", "bogus"}, {"-mutant", "bogus"}, {"-engine", "bogus"}, {"-margin", "-1s"}, {"-loops", "bogus"}, {"extra"},
		{"-profile", "bogus"}, {"-cluster", "bogus"}, {"-cluster", "compose", "-profile", "fast"}, {"-profile", "stock", "-faults", "disk-full"},
		{"-cluster", "compose", "-faults", "isolate-leader"}, {"-profile", "stock", "-workers", "1"},
		{"-engine", "postgres", "-profile", "stock"}, {"-engine", "redis", "-faults", "kill-leader"}, {"-faults", "crash-server"},
		{"-engine", "redis", "-mutant", "key-twice"}, {"-mutant", "volatile"}, {"-loops", "lease"},
		{"-engine", "postgres", "-faults", "failover"}, {"-engine", "postgres-standby", "-profile", "stock"},
	} {
		var stderr strings.Builder
		dir := t.TempDir()
		require.Equal(t, 2, runCommand(t.Context(), nil, append([]string{"-dir", dir}, args...), &stderr), args)
		require.NotEmpty(t, stderr.String())
	}
}
