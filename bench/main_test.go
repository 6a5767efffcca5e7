package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/cmd/embedded"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/worktree"
)

// TestMain lets the test binary act as an etcd member, as a rate worker, or as lockctl if it is run under that name.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "lockctl" {
		os.Exit(embedded.Main(context.Background(), os.Args[1:]))
	}
	if runIfChild(os.Args[1:]) {
		return
	}
	goleak.VerifyTestMain(m)
}

// parseFlags returns the bench for the arguments, and discards its output.
func parseFlags(args []string) (*bench, error) {
	return newBench(newDriver(args, io.Discard, io.Discard))
}

func TestParseFlags(t *testing.T) {
	t.Parallel()
	s, err := parseFlags([]string{"-nodes", "1,3", "-run", "etcd/", "-o", "page.md"})
	require.NoError(t, err)
	require.Equal(t, []int{1, 3}, s.nodes)
	require.Equal(t, 5, s.rounds)
	require.Equal(t, 2*time.Second, s.duration)
	require.True(t, s.only.MatchString("etcd/cycle"))
	require.False(t, s.only.MatchString("zookeeper/cycle"))
	require.True(t, s.contenders.MatchString("anyone"))
	require.Equal(t, "go run ./bench -nodes 1,3 -run etcd/ -o page.md", s.command)
	s, err = parseFlags([]string{"-run", "/(cycle|handoff-2)$"})
	require.NoError(t, err)
	require.Equal(t, "go run ./bench -run '/(cycle|handoff-2)$'", s.command)

	s, err = parseFlags([]string{"-quick"})
	require.NoError(t, err)
	require.Equal(t, 2, s.rounds)
	require.Equal(t, 200*time.Millisecond, s.duration)
}

func TestParseFlagsRejectsBadInput(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"-rounds", "0"},
		{"-duration", "1ms"},
		{"-nodes", "2"},
		{"-nodes", "1,"},
		{"-run", "("},
		{"-contenders", "("},
		{"more"},
		{"-unknown"},
	} {
		_, err := parseFlags(args)
		require.Error(t, err, "%v", args)
	}
}

// runBench runs the benchmark and returns its output.
func runBench(t *testing.T, args ...string) string {
	t.Helper()
	tier.Long(t)
	worktree.Track(t)
	dir := t.TempDir()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	var out, progress bytes.Buffer
	err := run(ctx, append([]string{"-dir", dir}, args...), &out, &progress)
	require.NoError(t, err, "%s", &progress)
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left, "the run must remove its files")
	return out.String()
}

func TestEtcdReportHasCountsAndChart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	out := runBench(t, "-rounds", "1", "-duration", "100ms", "-run", "^etcd/(cycle|handoff-2)$",
		"-o", filepath.Join(dir, "performance.md"))
	require.Empty(t, out)
	page, err := os.ReadFile(filepath.Join(dir, "performance.md"))
	require.NoError(t, err)
	// The periodic check for a freeze can fall into so short a run.
	require.Regexp(t, `\| lockctl \| .* \| 1.00 × \| 2 \| 0(\.[0-5]\d*)? \| 0 \| 0 \| \d`, string(page))
	require.Regexp(t, `\| bare client \| .* × \| 2 \| 0 \| 0 \| 0 \| \d`, string(page))
	// The server may count the cancellation of an earlier contender's watch late.
	require.Regexp(t, `\| bare client \| .* × \| 2(\.0\d)? \| 0 \| 0(\.0\d)? \| 1(\.0\d)? \| \d`, string(page))
	require.Regexp(t, `\| etcd/cycle \| commits ≤ 2, reads ≤ 0 \| commits 2, reads (0 \| met|0\.[0-5]\d* \|)`, string(page))
	require.NotContains(t, string(page), "failed")
	require.FileExists(t, filepath.Join(dir, "performance-etcd.svg"))
}

func TestEtcdClusterCountsEachCommitOnce(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	out := runBench(t, "-rounds", "1", "-duration", "100ms", "-nodes", "3", "-run", "^etcd3/cycle$", "-contenders", "lockctl")
	require.Regexp(t, `commits 2, reads 0(\.[0-5]\d*)? `, out)
	require.NotContains(t, out, "failed")
}

// The Java and Python contenders run too, if they are installed.
func TestZooKeeperCycleRunsAllContenders(t *testing.T) {
	t.Parallel()
	out := runBench(t, "-rounds", "1", "-duration", "50ms", "-run", "^zookeeper/cycle$")
	if !bytes.Contains([]byte(out), []byte("lockctl")) {
		tier.Missing(t, errors.New(out))
	}
	// The server may count the close of an earlier contender's session late.
	require.Regexp(t, `commits 2(\.\d+)?, reads 1(\.\d+)? `, out)
	require.NotContains(t, out, "failed")
}

// The report compares stores only if there are several, so each store is paired with SQLite, which needs no server.
func TestLeaseStoresAppearInComparison(t *testing.T) {
	t.Parallel()
	const compared = `(?m)^\| %s( \| [0-9.]+ (ns|µs|ms|s)){5} \| %s \|$`
	for name, store := range map[string]struct{ title, cost string }{
		"postgres": {"PostgreSQL", `1 \+ 1 requests`},
		"mariadb":  {"MariaDB", `2 \+ 1 requests`},
		"redis":    {"Redis", `1 \+ 1 requests`},
		"redlock":  {"Redlock, 5 servers", ".*"},
		"dynamodb": {`DynamoDB \(dynalite\)`, `1 \+ 1 requests`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "performance.md")
			runBench(t, "-rounds", "1", "-duration", "10ms", "-run", "^(sqlite|"+name+")/", "-o", file)
			page, err := os.ReadFile(file)
			require.NoError(t, err)
			if bytes.Contains(page, []byte("not installed")) {
				tier.Missing(t, errors.New("a server for the benchmarks is not installed"))
			}
			require.NotContains(t, string(page), "ot measured")
			require.Regexp(t, fmt.Sprintf(compared, store.title, store.cost), string(page))
			require.Regexp(t, fmt.Sprintf(compared, "SQLite", ""), string(page))
		})
	}
}

func TestUnmatchedRunFlagListsScenarios(t *testing.T) {
	t.Parallel()
	s, err := parseFlags([]string{"-dir", t.TempDir(), "-run", "nothing"})
	require.NoError(t, err)
	err = s.measure(t.Context())
	require.ErrorContains(t, err, "the scenarios are etcd/cycle, etcd/handoff-2")
}
