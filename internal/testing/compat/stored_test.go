package compat_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// TestStoredData has each release fill a backend and crash. The working tree must then read what the release read, and
// continue where it stopped.
func TestStoredData(t *testing.T) {
	eachRelease(t, "v0.0.1", func(t *testing.T, r release, writer string) {
		for _, s := range stores {
			hasLeases, hasRecipes := r.since(s.leases), r.since(s.recipes)
			if !hasLeases && !hasRecipes {
				continue
			}
			t.Run(s.name, func(t *testing.T) {
				t.Parallel()
				u := upgrade{r, s, writer, s.backends(t)}
				if hasLeases {
					t.Run("Leases", func(t *testing.T) { u.testLeases(t, dialLeases) })
				}
				if hasLeases && s.recipes != never {
					t.Run("LeasesToRecipes", func(t *testing.T) {
						u.testLeases(t, func(t *testing.T, url string) lockClient { return dial(t, url) })
					})
				}
				if hasRecipes {
					t.Run("Recipes", u.testRecipes)
				}
			})
		}
	})
}

// An upgrade replaces a release with the working tree on one store.
type upgrade struct {
	from    release
	store   store
	writer  string
	backend backendFactory
}

// testLeases opens a backend that only a lease client has used.
func (u upgrade) testLeases(t *testing.T, open func(t *testing.T, url string) lockClient) {
	url := u.backend(t)
	stored := write(t, u.writer, "leases", url)
	c := open(t, url)
	stored.requireSame(t, map[string]reader{"objects": objects(t, c)})
	u.useLocks(t, c, stored.Issued)
}

func (u upgrade) testRecipes(t *testing.T) {
	url := u.backend(t)
	stored := write(t, u.writer, "recipes", url)
	c, ctx := dial(t, url), testwait.Context(t)
	items := func(name string) reader {
		return func() (any, error) {
			live, liveErr := queue(c, name).List(ctx)
			dead, deadErr := queue(c, name).DeadLetters(ctx)
			return append(live, dead...), errors.Join(liveErr, deadErr)
		}
	}
	jobState := func(name string) reader { return func() (any, error) { return job.Inspect(ctx, c, name) } }
	stored.requireSame(t, map[string]reader{
		"objects":       objects(t, c),
		"register":      func() (any, error) { return must(recipes.NewRegister[string](c, "settings")).Get(ctx) },
		"items emails":  items("emails"),
		"items claimed": items("claimed"),
		"items paused":  items("paused"),
		"items bulk":    items("bulk"),
		"job cleanup":   jobState("cleanup"),
		"job reports":   jobState("reports"),
		"audit log":     func() (any, error) { return c.Acts(ctx) },
		"rejected keys": func() (any, error) { return ratelimit.TopRefused(ctx, c, "bucket") },
		"freezes":       func() (any, error) { return c.Freezes(ctx) },
		"build":         func() (any, error) { return c.LatestBuild(ctx, "deploy") },
		"runs reports": func() (any, error) {
			state, err := job.Inspect(ctx, c, "reports")
			return state.Recent(), err
		},
	})
	for _, use := range uses {
		if u.from.since(use.since) {
			t.Run(use.name, func(t *testing.T) { use.test(t, c) })
		}
	}
	if u.from.since("v0.1.0") && u.store.isSQL() {
		t.Run("Enqueued", func(t *testing.T) { requireDeliveries(t, queue(c, "enqueued"), "0", "1", "2") })
	}
	u.useLocks(t, c, stored.Issued)
}

func objects(t *testing.T, c lockClient) reader {
	return func() (any, error) {
		all, err := c.Objects(testwait.Context(t), recipes.Filter{})
		byName := map[string]recipes.Object{}
		for _, o := range all {
			byName[o.Name] = o
		}
		return byName, err
	}
}

// heldLock is the lock that the writer holds when it crashes.
const heldLock = "held/grün 100%"

// useLocks checks that a hold still excludes, and that fencing tokens keep increasing.
func (u upgrade) useLocks(t *testing.T, c lockClient, issued map[string]string) {
	ctx := testwait.Context(t)
	_, err := tryLock(ctx, c, heldLock)
	require.ErrorIs(t, err, recipes.ErrHeld)
	token, err := tryLock(ctx, c, "released")
	require.NoError(t, err)
	if u.store.isFenced() {
		require.Greater(t, token, must(strconv.ParseUint(issued["released"], 10, 64)))
	}

	if !u.from.since(u.store.detached) {
		return
	}
	u.useKey(t, c, "detached", issued["detached"])
	if u.from.since("v0.1.0") {
		retried, err := c.AcquireDetached(ctx, "pipeline", time.Hour, &recipes.DetachedOptions{Try: true, ID: "run-7"})
		require.NoError(t, err)
		require.True(t, retried.Reused)
		u.useKey(t, c, "pipeline", issued["pipeline"])
	}
}

// useKey renews and releases a detached hold.
func (u upgrade) useKey(t *testing.T, c lockClient, name, text string) {
	ctx := testwait.Context(t)
	key, err := recipes.ParseHoldKey(text)
	require.NoError(t, err)
	_, err = c.RenewDetached(ctx, key, 2*time.Hour)
	require.NoError(t, err)
	_, err = tryLock(ctx, c, name)
	require.ErrorIs(t, err, recipes.ErrHeld)
	released, err := c.ReleaseDetached(ctx, key)
	require.NoError(t, err)
	require.True(t, released)
	token, err := tryLock(ctx, c, name)
	require.NoError(t, err)
	if u.store.isFenced() {
		require.Greater(t, token, key.Token())
	}
}

// tryLock returns the fencing token, or 0 on a store that has none. The hold lasts until the client is closed.
func tryLock(ctx context.Context, c lockClient, name string) (token uint64, err error) {
	var hold *recipes.Hold
	switch c := c.(type) {
	case *recipes.Client:
		hold, err = must(c.Mutex(name, nil)).TryLock(ctx)
	case *recipes.LeaseClient:
		hold, err = must(c.Mutex(name, nil)).TryLock(ctx)
	default:
		_, err = must(c.(*recipes.UnfencedClient).Mutex(name, nil)).TryLock(ctx)
	}
	if hold == nil {
		return 0, err
	}
	return hold.Token(), err
}
