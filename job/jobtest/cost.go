package jobtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// costTTL lets a busy machine delay a renewal by two seconds. After a longer gap, a ZooKeeper client reconnects, which
// would add to the counts.
const costTTL = 6 * suite.ShortTTL

// testCost checks that a fleet sends only keep-alives between ticks, and that the cost of a tick does not depend on the
// number of processes.
func testCost(t *testing.T, env *suite.Env, limits Limits) {
	tier.RealTime(t)
	const processes, ticks = 6, 20
	f := newFleet(t, env)
	var first *process
	for i := range processes {
		label := fmt.Sprint(i)
		p := f.startWith(env.Client(t, recipetest.Options{Label: label, TTL: costTTL}), label, 0, job.Options{}, nil)
		p.waitQueued(i + 1)
		if i == 0 {
			first = p.waitHolding(1)
		}
	}
	waitForQuiet(t, env, processes)
	before := env.Server.Cost(t)
	testwait.Eventually(t, "ten renewals", func() bool { return env.Server.Cost(t).Sub(before).Renewals >= 10 })
	cost := env.Server.Cost(t).Sub(before)
	cost.Renewals, cost.Polls = 0, 0
	require.Equal(t, recipetest.Cost{}, cost, "expected only keep-alives between ticks")

	before, start := env.Server.Cost(t), time.Now()
	for n := range ticks {
		f.advanceMinutes(1)
		first.waitEvents(job.Ended, n+1)
	}
	cost = env.Server.Cost(t).Sub(before)
	t.Logf("%d ticks of %d processes: %+v", ticks, processes, cost)
	require.Equal(t, 2*ticks, cost.Commits, "commits")
	// Besides the state, the holder reads the job's pause before each run, and the freezes every few seconds.
	perRegister := (limits.TickReads + 1) / 2
	require.LessOrEqual(t, cost.Reads, limits.TickReads*ticks+perRegister*(ticks+1+int(time.Since(start)/(2*time.Second))), "reads")
	require.Zero(t, cost.Watches+cost.Events, "watches and events")
	f.waitRuns(ticks)
}

// waitForQuiet waits until the clients have finished their startup requests and send only keep-alives. The last
// of those requests verifies the hold, within half a TTL.
func waitForQuiet(t *testing.T, env *suite.Env, clients int) {
	t.Helper()
	last, start := env.Server.Cost(t), time.Now()
	renewals := last.Renewals
	testwait.Eventually(t, "a round of renewals without other requests", func() bool {
		now := env.Server.Cost(t)
		other := now.Sub(last)
		other.Renewals, other.Polls = 0, 0
		if other != (recipetest.Cost{}) {
			last, renewals = now, now.Renewals
		}
		return now.Renewals >= renewals+clients && time.Since(start) > costTTL/2
	})
}
