package jobtest

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testScheduleDiffers checks that waiters report each change of the schedule in effect, and nothing else.
func testScheduleDiffers(t *testing.T, env *suite.Env) {
	const utc, berlin = "CRON_TZ=UTC @daily", "CRON_TZ=Europe/Berlin @daily"
	f := newFleet(t, env)
	a := f.start("a", job.Options{Cron: utc}, nil).waitHolding(1)
	b := f.start("b", job.Options{Cron: berlin}, nil).waitQueued(2)
	c := f.start("c", job.Options{Cron: "0 0 * * *"}, nil).waitQueued(3) // the same ticks as a

	e := b.lastEvent(job.ScheduleDiffers)
	require.Equal(t, []string{berlin, utc, "a"}, []string{e.Schedule, e.HolderSchedule, e.Holder.Label})

	a.stop()
	require.Equal(t, "b", b.lastEvent(job.ScheduleMatches).Holder.Label)
	e = c.lastEvent(job.ScheduleDiffers)
	require.Equal(t, []string{berlin, "b"}, []string{e.HolderSchedule, e.Holder.Label})

	b.stop()
	c.waitEvents(job.ScheduleMatches, 1)
	require.Empty(t, a.waitEvents(job.ScheduleMatches, 0))
	for _, p := range []*process{b, c} {
		require.Len(t, p.waitEvents(job.ScheduleDiffers, 1), 1, p.label)
		require.Len(t, p.waitEvents(job.ScheduleMatches, 1), 1, p.label)
	}
}

// testScheduleOfOlderHolder checks the report about a holder that does not publish its schedule, which this version
// would reject.
func testScheduleOfOlderHolder(t *testing.T, env *suite.Env) {
	ctx, c := testwait.Context(t), env.Client(t, recipetest.Options{})
	mutex, err := c.Mutex(name, &recipes.MutexOptions{Kind: recipes.KindJob})
	require.NoError(t, err)
	_, err = mutex.Lock(ctx)
	require.NoError(t, err)
	stored, err := recipes.NewRegisterIn[json.RawMessage](c, driver.SpaceJob, name)
	require.NoError(t, err)
	_, err = stored.CompareAndSwap(ctx, 0, json.RawMessage(`{"schedule":"CRON_TZ=UTC 0 3 * * ? *","settled":"2026-03-01T12:00:00Z","token":"1","write":1}`))
	require.NoError(t, err)

	a := newFleet(t, env).start("a", job.Options{Cron: "0 3 * * *"}, nil)
	require.Equal(t, "CRON_TZ=UTC 0 3 * * ? *", a.lastEvent(job.ScheduleDiffers).HolderSchedule)
	require.Equal(t, tick(0).Add(3*time.Minute), a.state().Next)
}
