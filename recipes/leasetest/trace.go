package leasetest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func testTrace(t *testing.T, w *world) {
	var heard recipetest.Heard
	c, other := w.client(t, Options{Trace: heard.Trace(), TTL: shortTTL}), w.client(t, Options{})
	if p, ok := c.(interface {
		Ping(ctx context.Context) error
	}); ok { // not all that others have made
		require.NoError(t, p.Ping(testwait.Within(t)))
	}
	name := w.prefix + "a"

	hold := lock(t, w.mutex(t, c, "a"))
	testwait.Eventually(t, "a renewal", func() bool { return heard.Renewals() > 0 })
	unlock(t, hold)
	heard.Expect(t, "waiting: mutex "+name, "granted: mutex "+name, "released: mutex "+name+" (span of "+name+")")
	require.Subset(t, heard.Requests(), []string{"acquire", "list", "release", "renew"})

	taken := lock(t, w.mutex(t, other, "a"))
	_, err := tryLock(t, w.mutex(t, c, "a"))
	require.ErrorIs(t, err, recipes.ErrHeld)
	heard.Expect(t, "waiting: mutex "+name, "gave up: mutex "+name+": held")
	unlock(t, taken)

	hold = lock(t, w.mutex(t, c, "a"))
	require.NoError(t, other.Break(testwait.Within(t), name, w.object(t, other, "a").Entries[0]))
	heard.Expect(t, "waiting: mutex "+name, "granted: mutex "+name, "lost: mutex "+name+": lost (span of "+name+")")
	require.ErrorIs(t, hold.Unlock(testwait.Within(t)), recipes.ErrLost)
}
