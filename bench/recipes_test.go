package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

func TestRecipesReportEveryScenario(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	// The goals that do not depend on the machine's speed.
	const oneRequestEach = `requests to lock 1, requests to unlock 1 \| met`
	wants := map[string]string{
		"postgres/lock":         oneRequestEach,
		"mariadb/lock":          oneRequestEach,
		"redis/lock":            oneRequestEach,
		"sqlite/lock":           `commits to lock 1, commits to unlock 1 \| met`,
		"postgres/listen-mutex": `\| 16 waiters \|.* \| 16 \|\n`,
		"redis/limit-quiet":     `idle keys left, % [0-9.]+ \| met`,
	}
	// The other scenarios take longer, and share most of their code with these.
	fast := map[string]bool{"postgres/lock": true, "postgres/queue": true, "sqlite/lock": true, "redis/contention": true, "redis/limit-busy": true}
	for _, name := range scenarioNames(recipeGroups(true)) {
		t.Run(name, func(t *testing.T) {
			if !fast[name] {
				soak.Only(t)
			}
			t.Parallel()
			file := filepath.Join(t.TempDir(), "recipes.md")
			s, err := parseFlags([]string{recipesCommand, "-quick", "-dir", t.TempDir(), "-run", "^" + name + "$", "-o", file})
			require.NoError(t, err)
			s.rounds, s.duration = 1, 20*time.Millisecond
			require.NoError(t, s.measure(t.Context()))
			data, err := os.ReadFile(file)
			require.NoError(t, err)
			page := string(data)
			if strings.Contains(page, "not installed") {
				tier.Missing(t, errors.New("a server for the benchmarks is not installed"))
			}
			require.Contains(t, page, "# Recipes on databases and Redis")
			require.Contains(t, page, "### "+name+": ")
			require.NotContains(t, page, "ot measured")
			require.NotContains(t, page, "%!", "a formatting error")
			if want, ok := wants[name]; ok {
				require.Regexp(t, want, page)
			}
		})
	}
}

func TestRecipesRejectBadInput(t *testing.T) {
	t.Parallel()
	_, err := parseFlags([]string{recipesCommand, "-nodes", "3"})
	require.ErrorContains(t, err, "-nodes")
	s, err := parseFlags([]string{recipesCommand, "-dir", t.TempDir(), "-run", "etcd"})
	require.NoError(t, err)
	require.ErrorContains(t, s.measure(t.Context()), "the scenarios are postgres/lock, postgres/contention")
}

func TestFairness(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		times                          [][]time.Duration
		outOfOrder, longestWait, share float64
	}{
		"rotation":   {[][]time.Duration{{1, 4}, {2, 5}, {3, 6}}, 0, 2, 100},
		"one swap":   {[][]time.Duration{{1, 5}, {2, 4}, {3, 6}}, 16.7, 3, 100},
		"starvation": {[][]time.Duration{{1, 2, 3, 4}, {11, 12}}, 75, 4, 0}, // the second client is served after the window
	} {
		require.Equal(t, []report.Count{
			{Name: outOfOrder, Value: c.outOfOrder}, {Name: "longest wait, holds", Value: c.longestWait}, {Name: "smallest share, %", Value: c.share},
		}, fairness(c.times, 10), name)
	}
}

func TestIsolatedRunnerLeavesNothingOpen(t *testing.T) {
	t.Parallel()
	var opened []*fakeRunner
	fail := 0
	r := &isolatedRunner{env: benchEnv{clients: 1}, open: func(context.Context, benchEnv) (runner, error) {
		opened = append(opened, &fakeRunner{backend: &fakeBackend{}, calls: new([]string), fail: fail})
		return opened[len(opened)-1], nil
	}}
	times, err := r.measure(t.Context(), time.Second)
	require.NoError(t, err)
	require.Len(t, times, 4, "the warm-up must not be measured")
	require.GreaterOrEqual(t, opened[0].backend.done, warmUpOps+len(times))
	fail = 1
	_, err = r.measure(t.Context(), time.Second)
	require.ErrorContains(t, err, "injected failure")
	require.Equal(t, []int{1, 1}, []int{opened[0].closed, opened[1].closed})
}

func TestBackgroundThatStopsEarlyFailsTheRound(t *testing.T) {
	t.Parallel()
	var running clientSet
	running.runUntilClosed(t.Context(), func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	})
	require.NoError(t, running.close())

	var stopped clientSet
	failure, returning := errors.New("injected failure"), make(chan struct{})
	stopped.runUntilClosed(t.Context(), func(context.Context) error {
		close(returning)
		return failure
	})
	<-returning
	require.ErrorIs(t, stopped.close(), failure)
}
