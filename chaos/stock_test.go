//go:build linux

package main

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/internal/testing/soak"
)

func requireSurvival(t *testing.T, o Options) {
	t.Helper()
	o.Each = true
	out := runToCompletion(t, o)
	requireNoViolations(t, out)
	require.Positive(t, out.Result.Counts.Cases["survival"])
	want := o.Faults
	if want == nil {
		want = faultNames(stockFaults(o.Engine))
	}
	for _, name := range want {
		require.True(t, out.Result.Counts.Faults[name] > 0 || slices.Contains(out.Left, name), name)
	}
}

// This is a smoke test of the stock profile, with its two quickest faults.
func TestHoldersFollowServersToNewAddresses(t *testing.T) {
	t.Parallel()
	o := testOptions(t, cluster.Etcd, stockProfile)
	o.Seed, o.Workers, o.Loops, o.Faults = 1, 2, stockLoops()[:2], []string{"new-addresses", "stop-client"}
	o.Margin = 2 * time.Minute // other tests share the machine
	requireSurvival(t, o)
}

// TestStockProfile runs the scenarios of "make cluster-test", and those that containers lack, on local processes.
func TestStockProfile(t *testing.T) {
	soak.Only(t)
	for _, engine := range []string{cluster.Etcd, cluster.ZooKeeper} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			o := testOptions(t, engine, stockProfile)
			o.Seed = testSeed(t)
			requireSurvival(t, o)
		})
	}
}

// A stock ensemble needs 10 s to notice a silent leader, which a session of that length cannot survive.
func TestStockProfileDetectsLostLocks(t *testing.T) {
	soak.Only(t)
	o := testOptions(t, cluster.ZooKeeper, stockProfile)
	o.Seed, o.TTL, o.Faults, o.Each = 1, 10*time.Second, []string{"pause-leader"}, true
	violations := runToCompletion(t, o).Result.Violations
	require.NotEmpty(t, violations)
	require.Empty(t, slices.DeleteFunc(violations, func(v check.Violation) bool { return v.Check == "survival" }))
}
