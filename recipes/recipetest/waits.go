package recipetest

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func testWaitReports(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	var latest atomic.Pointer[recipes.WaitInfo]
	trace := &recipes.Trace{Blocked: func(_ context.Context, w recipes.WaitInfo) { latest.Store(&w) }}
	c, other := env.client(t, Options{Trace: trace}), env.client(t, Options{Label: "other"})
	if c.Trace() == nil {
		t.Skip("the server does not support Options.Trace")
	}
	for range 3 {
		require.NoError(t, other.NoteHoldTime(testContext(t), "deploy", 10*time.Minute))
	}
	hold := lock(t, mutex(t, other, "deploy"))
	ahead := lockAsync(t.Context(), mutex(t, other, "deploy"))
	env.waitForEntries(t, other, "deploy", 2)
	waiter := lockAsync(t.Context(), mutex(t, c, "deploy"))
	reported := func(position int) *recipes.WaitInfo {
		eventually(t, "a report of the wait", func() bool { return latest.Load() != nil && latest.Load().Position == position })
		return latest.Load()
	}

	w := reported(2)
	require.Equal(t, "other", w.Lock.Holders()[0].Owner.Label)
	require.GreaterOrEqual(t, w.Waited, 2*time.Second)
	require.InDelta(t, 19, w.Estimate.Minutes(), 1)
	unlock(t, hold)
	hold = ahead.Granted(t)
	require.InDelta(t, 9, reported(1).Estimate.Minutes(), 1)
	unlock(t, hold)
	unlock(t, waiter.Granted(t))
}

func testProbe(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	c, holder := env.client(t, Options{}), env.client(t, Options{Link: link})
	hold := lock(t, mutex(t, holder, "probed"))
	entry := env.entries(t, c, "probed")[0]
	probe := func() bool {
		responded, err := c.Probe(testContext(t), "probed", entry)
		require.NoError(t, err)
		return responded
	}
	eventually(t, "the holder to respond", probe)
	await(t, hold.Probed(), "the hold to see the probe")
	link.StallBoth()
	require.False(t, probe())
	link.Resume()
	unlock(t, hold)
	acts, err := c.Acts(testContext(t))
	require.NoError(t, err)
	require.Empty(t, acts)
}
