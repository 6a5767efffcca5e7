package problems

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestMonitorDetectsDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := memory.Open(memory.NewServer(), nil)
		require.NoError(t, err)
		defer c.Close()
		a, err := c.Mutex("a", nil)
		require.NoError(t, err)
		b, err := c.Mutex("secret", nil)
		require.NoError(t, err)
		holdsA, holdsB := locktest.Lock(t, a.Lock), locktest.Lock(t, b.Lock)
		ctx, cancel := context.WithCancel(holdsA.Context())
		defer cancel()
		locktest.Async(ctx, b.Lock)
		locktest.Async(holdsB.Context(), a.Lock)

		m, source := NewMonitor(Defaults()), Source{Name: "test"}
		observe := func() []recipes.Object {
			time.Sleep(time.Second)
			objects, err := c.Objects(t.Context(), recipes.Filter{})
			require.NoError(t, err)
			for _, o := range objects {
				m.Object(source, o, false, time.Now())
			}
			for at, ok := m.Next(); ok && time.Until(at) < time.Second; at, ok = m.Next() {
				time.Sleep(time.Until(at))
				m.Advance(time.Now())
			}
			return objects
		}
		start, objects := time.Now(), observe()
		require.Less(t, time.Since(start), 2*time.Second)
		for _, found := range [][]Problem{m.Problems(), Evaluate(Defaults(), source, objects, time.Now())} {
			require.Len(t, found, 2)
			require.Equal(t, []any{"deadlock", "a", Critical}, []any{found[0].Rule, found[0].Name, found[0].Severity})
			require.NotContains(t, found[0].Text, "secret", "a user may be allowed to see only one of the locks")
		}
		cancel()
		observe()
		require.Empty(t, m.Problems())
	})
}

func TestJobIsNotLateWhileSuspended(t *testing.T) {
	t.Parallel()
	now, rule := time.Now(), defaultRule(JobLate)
	next, later := now.Add(-time.Hour), now.Add(time.Hour)
	for name, tc := range map[string]struct {
		state job.State
		since time.Time // zero for never
	}{
		"late":           {job.State{Next: next}, next},
		"paused":         {job.State{Next: next, Pause: &job.Paused{}}, time.Time{}},
		"paused a while": {job.State{Next: next, Pause: &job.Paused{Until: later}}, later},
		"just resumed":   {job.State{Next: next, Resumed: now}, now},
		"frozen":         {job.State{Next: next, Frozen: &recipes.Freeze{Until: later}}, later},
	} {
		f, ok := rule.findJobLate(tc.state)
		require.Equal(t, !tc.since.IsZero(), ok, name)
		require.Equal(t, tc.since, f.since, name)
	}
}
