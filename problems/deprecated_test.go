package problems

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestDeprecatedNames(t *testing.T) {
	t.Parallel()
	now := start.Add(5 * time.Hour)
	kept, gone := lock(recipes.KindMutex, "kept", entry("1", ann, start)), lock(recipes.KindMutex, "gone", entry("2", bob, start))

	want := Evaluate(Defaults(), etcd, []recipes.Object{kept}, now)
	require.Len(t, want, 1)
	require.Equal(t, want, Look(Defaults(), etcd, []recipes.Object{kept}, now))

	for _, resync := range []func(*Monitor, time.Time, func()){(*Monitor).Resync, (*Monitor).Anew} {
		m := NewMonitor(Defaults())
		m.Object(etcd, gone, false, now)
		resync(m, now, func() { m.Object(etcd, kept, false, now) })
		require.Equal(t, want, m.Problems())
	}

	for end, relevant := range map[recipes.Ending]bool{recipes.EndSession: true, recipes.EndReleased: false} {
		h := recipes.HoldRecord{Kind: recipes.KindMutex, Granted: recipes.Moment{At: start}, Ended: recipes.Moment{At: now}, End: end}
		require.Equal(t, relevant, Relevant(h))
		require.Equal(t, relevant, Matters(h))
	}
}
