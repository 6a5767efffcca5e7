package leasetest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func testTrace(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	var events recipetest.Heard
	c, other := env.client(t, Options{Trace: events.Trace(), TTL: shortTTL}), env.client(t, Options{})
	if p, ok := c.(interface {
		Ping(ctx context.Context) error
	}); ok { // third-party implementations of Client may lack Ping
		require.NoError(t, p.Ping(testwait.Context(t)))
	}
	name := env.prefix + "a"

	hold := lock(t, env.mutex(t, c, "a"))
	testwait.Eventually(t, "a renewal", func() bool { return events.Renewals() > 0 })
	unlock(t, hold)
	events.Expect(t, "waiting: mutex "+name, "granted: mutex "+name, "released: mutex "+name+" (span of "+name+")")
	require.Subset(t, events.Requests(), []string{"acquire", "list", "release", "renew"})

	taken := lock(t, env.mutex(t, other, "a"))
	_, err := tryLock(t, env.mutex(t, c, "a"))
	require.ErrorIs(t, err, recipes.ErrHeld)
	events.Expect(t, "waiting: mutex "+name, "gave up: mutex "+name+": held")
	unlock(t, taken)

	hold = lock(t, env.mutex(t, c, "a"))
	require.NoError(t, other.BreakNow(testwait.Context(t), name, env.object(t, other, "a").Entries[0]))
	events.Expect(t, "waiting: mutex "+name, "granted: mutex "+name, "lost: mutex "+name+": lost (span of "+name+")")
	require.ErrorIs(t, hold.Unlock(testwait.Context(t)), recipes.ErrLost)
}
