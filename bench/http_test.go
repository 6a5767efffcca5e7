package main

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/worktree"
)

func TestHTTPReportsEveryScenario(t *testing.T) {
	tier.Long(t)
	if runtime.GOOS != "linux" {
		t.Skip("the waiters scenarios read /proc")
	}
	worktree.Track(t)
	t.Parallel()
	names := []string{"etcd/cycle", "etcd/take", "etcd/waiters"}
	names = soak.Or(names, append(names, "zookeeper/waiters", "postgres/waiters", "redis/waiters"))
	file := filepath.Join(t.TempDir(), "http.md")
	s, err := parseFlags([]string{httpCommand, "-quick", "-dir", t.TempDir(), "-run", strings.Join(names, "|"), "-o", file})
	require.NoError(t, err)
	s.rounds, s.duration = 1, s.duration/10
	require.NoError(t, s.measure(t.Context()))
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	page := string(data)
	if strings.Contains(page, "not installed") {
		tier.Missing(t, errors.New("a server for the benchmarks is not installed"))
	}
	for _, name := range names {
		require.Contains(t, page, "## "+name+": ")
	}
	require.NotContains(t, page, "not measured")
}

func TestHTTPListsScenariosIfNoneMatches(t *testing.T) {
	t.Parallel()
	s, err := parseFlags([]string{httpCommand, "-dir", t.TempDir(), "-run", "nothing"})
	require.NoError(t, err)
	require.ErrorContains(t, s.measure(t.Context()), "the scenarios are etcd/cycle, etcd/take, etcd/waiters")
}
