package recipes_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// pollAs makes one brief call for a detached waiter of the lock "x".
func pollAs(f faultTest, c *recipes.Client, id string) (recipes.DetachedHold, error) {
	now := time.Now()
	w := &detach.Wait{Since: now, Until: now.Add(time.Hour), Poll: now.Add(10 * time.Millisecond)}
	return c.AcquireDetached(detach.WithWait(f.Context(), w), "x", time.Hour, &recipes.DetachedOptions{ID: id})
}

func requireWaits(f faultTest, c *recipes.Client, ids ...string) {
	f.Helper()
	for _, id := range ids {
		_, err := pollAs(f, c, id)
		require.ErrorIs(f, err, detach.ErrWaiting, id)
	}
}

// requireOrder lets the waiters poll, the latest first, until each has had the lock.
func requireOrder(f faultTest, c *recipes.Client, ids ...string) {
	f.Helper()
	for rounds := 0; len(ids) > 0; rounds++ {
		require.Less(f, rounds, 20, "%v are stuck", ids)
		for i := len(ids) - 1; i > 0; i-- {
			requireWaits(f, c, ids[i], ids[i])
		}
		if hold, err := pollAs(f, c, ids[0]); err == nil {
			noError(c.ReleaseDetached(f.Context(), hold.Key))
			ids = ids[1:]
		}
	}
}

func TestDetachedWaitersKeepTheirOrderAfterAFreeze(t *testing.T) {
	// Each scenario leaves the waiters a, b and c in a lock that is free.
	for name, prepare := range map[string]func(f faultTest){
		"all_parked": func(f faultTest) {
			defer freezeX(f)()
			requireWaits(f, f.other, "a", "b", "c")
		},
		"newcomers": func(f faultTest) {
			unfreeze := freezeX(f)
			requireWaits(f, f.other, "a")
			unfreeze()
			requireWaits(f, f.other, "b", "c")
		},
		"some_parked": func(f faultTest) {
			release := holdX(f)
			requireWaits(f, f.other, "a", "b", "c")
			defer freezeX(f)()
			release()
			requireWaits(f, f.other, "a")
		},
		"arrival_behind_one_that_has_not_parked": func(f faultTest) {
			release := holdX(f)
			requireWaits(f, f.other, "a")
			defer freezeX(f)()
			release()
			requireWaits(f, f.other, "b", "c", "a")
		},
		"second_freeze": func(f faultTest) {
			unfreeze := freezeX(f)
			requireWaits(f, f.other, "a", "b", "c")
			unfreeze()
			requireWaits(f, f.other, "a")
			defer freezeX(f)()
			requireWaits(f, f.other, "a", "b", "c")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				prepare(f)
				requireOrder(f, f.client, "a", "b", "c") // this client has served none of them
			})
		})
	}
}

func TestMirrorThatLacksAParkedWaiterKeepsTheOrder(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Filter = func(space string, ev driver.Event) bool { return space != driver.SpaceWait || ev.Type != driver.Put }
		unfreeze := freezeX(f)
		requireWaits(f, f.other, "a")
		unfreeze()
		requireWaits(f, f.client, "b", "b", "b")
		requireOrder(f, f.other, "a", "b")
	})
}

func TestMirrorThatLacksAQueuedWaiterKeepsTheOrder(t *testing.T) {
	simulate(t, func(f faultTest) {
		release := holdX(f)
		requireWaits(f, f.other, "a")
		unfreeze := freezeX(f)
		release()
		f.store.Filter = func(space string, ev driver.Event) bool { return space != driver.SpaceLock || ev.Type != driver.Put }
		requireWaits(f, f.client, "b")
		unfreeze()
		requireOrder(f, f.other, "a", "b")
	})
}

func TestMirrorThatLacksARejoinedWaiterKeepsTheOrder(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Filter = func(space string, ev driver.Event) bool {
			return ev.Type != driver.Put || space == driver.SpaceLock && !bytes.Contains(ev.Entry.Value, []byte(`"rank"`))
		}
		release := holdX(f)
		requireWaits(f, f.client, "a", "b")
		unfreeze := freezeX(f)
		release()
		requireWaits(f, f.other, "a")
		unfreeze()
		requireWaits(f, f.other, "a")
		requireWaits(f, f.client, "b")
		requireOrder(f, f.other, "a", "b")
	})
}

// Two calls park the first waiter, and one of them is delayed until both waiters have rejoined the queue.
func TestDelayedMoveKeepsTheOrder(t *testing.T) {
	simulate(t, func(f faultTest) {
		release := holdX(f)
		requireWaits(f, f.client, "a", "b")
		unfreeze := freezeX(f)
		release()
		f.store.Once(f, "Enter", driver.SpaceWait, hookstore.Before(func() {
			requireWaits(f, f.other, "a", "b")
			unfreeze()
			requireWaits(f, f.other, "a", "b")
		}))
		requireWaits(f, f.client, "a")
		requireOrder(f, f.other, "a", "b")
	})
}
