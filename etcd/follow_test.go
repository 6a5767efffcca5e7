package etcd_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// cycles locks and unlocks "cycles" so many times, and returns the tokens.
func cycles(t testing.TB, c *recipes.Client, n int) (tokens []uint64) {
	t.Helper()
	m := mutex(t, c, "cycles")
	for range n {
		hold := lock(t, m)
		tokens = append(tokens, hold.Token())
		unlock(t, hold)
	}
	return tokens
}

func tokensOf(holds []recipes.HoldRecord) (tokens []uint64) {
	for _, hold := range holds {
		tokens = append(tokens, hold.Token)
	}
	return tokens
}

// TestFollowGoesOn has locks change hands while nobody follows, and then has another follow from where the last has
// stopped: it is told of each hold once, and that nobody knows when it was.
func TestFollowGoesOn(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	c := dial(t, "etcd://"+server.Addr(), nil)
	past, stop := recipetest.Follow(t, c, recipes.Position{})
	open := lock(t, mutex(t, c, "open"))
	seen := cycles(t, c, 3)
	eventually(t, "all to be told", func() bool {
		holds := past.Holds("cycles")
		return slices.Equal(seen, tokensOf(holds)) && !holds[2].Ended.IsZero() && len(past.Holds("open")) == 1
	})
	stop()
	from := past.Position()
	require.NotEmpty(t, from.Service)

	missed := cycles(t, c, 40)
	unlock(t, open)
	past, _ = recipetest.Follow(t, c, from)
	live := cycles(t, c, 1)
	eventually(t, "all to be told", func() bool {
		holds := past.Holds("cycles")
		return len(holds) > 0 && holds[len(holds)-1].Token == live[0] && !holds[len(holds)-1].Ended.IsZero()
	})
	holds := past.Holds("cycles")
	require.Equal(t, append(missed, live...), tokensOf(holds))
	for i, hold := range holds {
		require.Equal(t, i == len(missed), hold.Ended.Exact())
		require.Equal(t, recipes.EndReleased, hold.End)
		require.False(t, hold.Ended.After.After(hold.Ended.At))
		if i < len(missed) {
			require.False(t, hold.Ended.After.Before(from.At))
		}
	}
	past.Shows(t, "open", "mutex  holds since some time, released some time")
}

// TestFollowBeyondACompaction goes on from what the service does not have any more, and from another one's position.
func TestFollowBeyondACompaction(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	c := dial(t, "etcd://"+server.Addr(), nil)
	lost := cycles(t, c, 5)
	compact(t, server)
	kept := cycles(t, c, 5)

	from := recipes.Position{Position: driver.Position{Revision: 1}} // the oldest that there is
	past, _ := recipetest.Follow(t, c, from)
	eventually(t, "what is kept to be told", func() bool { return slices.Equal(kept, tokensOf(past.Holds("cycles"))) })
	require.NotContains(t, tokensOf(past.Holds("cycles")), lost[4])

	from.Service, from.Revision = "another", kept[0]>>12
	past, _ = recipetest.Follow(t, c, from)
	live := cycles(t, c, 1)
	eventually(t, "the present to be told", func() bool { return slices.Equal(live, tokensOf(past.Holds("cycles"))) })
}

// TestFollowThroughARestart has the service restart while somebody follows.
func TestFollowThroughARestart(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	c := dial(t, "etcd://"+server.Addr(), nil)
	past, _ := recipetest.Follow(t, c, recipes.Position{})
	before := cycles(t, c, 2)
	server.Restart(t)
	after := cycles(t, c, 20)
	eventually(t, "all to be told", func() bool { return slices.Equal(append(before, after...), tokensOf(past.Holds("cycles"))) })
}

// TestFollowSlowly has a consumer that stands still for a while. It is told of each hold, and does not take those that
// it is told of late for new ones.
func TestFollowSlowly(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	c := dial(t, "etcd://"+server.Addr(), nil)
	var held []uint64
	holds := map[uint64]recipes.HoldRecord{}
	told := map[uint64]int{} // in which beginning
	var open *recipes.Hold
	begun := 0
	for ev, err := range c.Follow(t.Context(), recipes.Position{}) {
		require.NoError(t, err)
		switch ev.Type {
		case recipes.EventBegun:
			begun++
		case recipes.EventSynced:
			if begun > 1 {
				require.Equal(t, begun, told[open.Token()], "a hold that goes on is told again before")
			} else {
				open = lock(t, mutex(t, c, "open"))
				held = cycles(t, c, 1200)
				time.Sleep(2 * time.Second) // which is what is tested
				held = append(held, cycles(t, c, 1)...)
			}
		case recipes.EventHold:
			told[ev.Hold.Token] = begun
			if ev.Hold.Name != "open" {
				holds[ev.Hold.Token] = ev.Hold
			}
		}
		if last, ok := holds[slices.Max(append(held, 0))]; ok && !last.Ended.IsZero() && begun > 1 {
			break
		}
	}
	require.Len(t, holds, len(held))
	late := 0
	for _, hold := range holds {
		require.Equal(t, recipes.EndReleased, hold.End)
		if !hold.Ended.Exact() {
			late++
		}
	}
	require.Positive(t, late)
}

// TestFollowAnotherService has another service behind the address, whose revisions mean something else.
func TestFollowAnotherService(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	c := dial(t, "etcd://"+server.Addr(), nil)
	past, stop := recipetest.Follow(t, c, recipes.Position{})
	before := cycles(t, c, 5)
	eventually(t, "all to be told", func() bool { return slices.Equal(before, tokensOf(past.Holds("cycles"))) })
	was := past.Position().Service
	server.Stop()
	o := etcdtest.Options()
	o.Listen = server.Addr()
	etcdtest.StartWith(t, o)
	eventually(t, "the new service to be followed", func() bool { return past.Position().Service != was })
	m := mutex(t, c, "other")
	unlock(t, lock(t, m))
	past.Shows(t, "other", "mutex  holds, released")
	stop()
	require.NoError(t, c.Close()) // while that one is there
}

// TestFollowFromLongAgo goes on from further back than a service can tell of without harm to others.
func TestFollowFromLongAgo(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	store := etcd.NewStore(server.Client(t), "/lockctl", time.Minute, patience)
	etcd.ReplayAtMost(store, 20) // of which a hold takes two
	c, err := recipes.NewClient(store, nil)
	require.NoError(t, err)
	defer c.Close()
	held := cycles(t, c, 40)
	past, stop := recipetest.Follow(t, c, recipes.Position{Position: driver.Position{Revision: 2}})
	told := tokensOf(past.Holds("cycles"))
	require.Equal(t, held[len(held)-len(told):], told)
	require.Greater(t, len(told), 8)
	require.Less(t, len(told), 12)
	stop()
}
