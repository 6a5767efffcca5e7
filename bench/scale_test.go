package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/worktree"
)

// testBinary returns the path of the test binary, which can act as lockctl.
func testBinary(t *testing.T) string {
	path, err := os.Executable()
	require.NoError(t, err)
	return path
}

// runScaledDown runs a small version of a scale scenario's contender, and returns its measurements and stats.
func runScaledDown(t *testing.T, start func(ctx context.Context, w *workspace, nodes int) (backend, error),
	open func(ctx context.Context, env benchEnv) (runner, error)) (latencies []time.Duration, stats map[string]float64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	tier.Long(t)
	worktree.Track(t)
	w, err := newWorkspace(t.TempDir())
	require.NoError(t, err)
	defer func() { require.NoError(t, w.close()) }()
	if !soak.On() { // building lockctl takes longer than the test itself, so only soak runs do it
		_, err = w.buildOnce("lockctl", func(dir string) (string, error) {
			path := filepath.Join(dir, "lockctl")
			return path, os.Symlink(testBinary(t), path)
		})
		require.NoError(t, err)
	}
	s, err := start(ctx, w, 1)
	var notInstalled testserver.NotInstalledError
	if errors.As(err, &notInstalled) {
		tier.Missing(t, notInstalled)
	}
	require.NoError(t, err)
	defer func() { require.NoError(t, s.close()) }()
	r, err := open(ctx, benchEnv{backend: s, workspace: w, name: "scaled", clients: 1})
	require.NoError(t, err)
	require.NoError(t, r.(prober).probe(ctx, 50*time.Millisecond))
	latencies, err = r.measure(ctx, 50*time.Millisecond)
	require.NoError(t, err)
	stats = map[string]float64{}
	for _, c := range r.(prober).stats() {
		stats[c.Name] = c.Value
	}
	require.NoError(t, r.close())
	return latencies, stats
}

func TestWaitersRunnerOnEtcd(t *testing.T) {
	t.Parallel()
	latencies, stats := runScaledDown(t, startEtcd, openStampedeRunner(20))
	require.NotEmpty(t, latencies)
	// On a busy machine, the count can include an event for the write in which a holder records its acquisition.
	require.Contains(t, []float64{1, 2, 3}, stats[eventsPerRelease], "a release sends the successor a deletion and a notification, and wakes no other waiter")
	require.Positive(t, stats[msToEnqueue])
	require.InDelta(t, 6.5, stats[requestsToJoin], 1.5)
	require.Contains(t, stats, secondsToDrain)
	require.Contains(t, stats, kibPerWaiter) // the value is meaningless while parallel tests share the heap
}

func TestWaitersRunnerOnZooKeeper(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	latencies, stats := runScaledDown(t, startZK, openWaitersRunner(20, dedicatedZKConns, zkEvents(), nil))
	require.NotEmpty(t, latencies)
	require.Contains(t, []float64{1, 2}, stats[eventsPerRelease], "a release wakes only the successor") // see the etcd test
	require.NotContains(t, stats, msToEnqueue)
}

func TestHolderRunnerOnEtcd(t *testing.T) {
	t.Parallel()
	counter := etcdSessions
	counter.window = holderTTL / 2
	times, stats := runScaledDown(t, startEtcd, openHolderRunner(200, dialEtcdClient, &counter))
	require.GreaterOrEqual(t, len(times), minCycles)
	require.InDelta(t, 1, stats[sessionsUsed], 0)
	require.InDelta(t, 2, stats[renewalsMany], 1)
	require.InDelta(t, 2, stats[renewalsFew], 1)
	require.Contains(t, stats, bytesPerLock)
}

func TestHolderRunnerOnZooKeeper(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	counter := zkSessions
	counter.window = holderTTL / 2
	_, stats := runScaledDown(t, startZK, openHolderRunner(200, dialZKClient, &counter))
	require.InDelta(t, 1, stats[sessionsUsed], 0)
	require.Positive(t, stats[renewalsMany])
	require.InDelta(t, stats[renewalsFew], stats[renewalsMany], 2)
}

func TestConsoleRunnerOnEtcd(t *testing.T) {
	t.Parallel()
	latencies, stats := runScaledDown(t, startEtcd, openConsoleRunner(60, dialEtcdClient, etcdURL, etcdWatchers))
	require.NotEmpty(t, latencies)
	// The console has one watch each for the objects, the history, the audit log and the freezes.
	require.LessOrEqual(t, stats[consoleWatches], 4.0, "the number of watches must not depend on the number of locks")
	require.Zero(t, stats[missedChanges])
}

func TestConsoleRunnerOnZooKeeper(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	latencies, stats := runScaledDown(t, startZK, openConsoleRunner(60, dialZKClient, zkURL, zkWatches))
	require.NotEmpty(t, latencies)
	require.Zero(t, stats[missedChanges])
}

func TestRowIsCurrentOnlyAfterLastChange(t *testing.T) {
	t.Parallel()
	now := time.Now()
	held, free := &trackedLock{want: "77"}, &trackedLock{}
	require.False(t, held.isCurrent(receivedRow{}), "no row has been received")
	require.True(t, held.isCurrent(receivedRow{"<code>77</code>", now}))
	require.False(t, held.isCurrent(receivedRow{"<code>78</code>", now}))
	require.False(t, held.isCurrent(receivedRow{"", now}))
	require.True(t, free.isCurrent(receivedRow{"", now}))
	require.False(t, free.isCurrent(receivedRow{"<code>77</code>", now}))
	require.False(t, free.isCurrent(receivedRow{}))
}

func TestBrowserRunnerOnEtcd(t *testing.T) {
	t.Parallel()
	latencies, stats := runScaledDown(t, startEtcd, openBrowserRunner(200, 4, dialEtcdClient, etcdURL))
	require.NotEmpty(t, latencies)
	require.Zero(t, stats[missedChanges])
	require.Positive(t, stats[filterLatency])
	require.Positive(t, stats[firstPageSize])
}
