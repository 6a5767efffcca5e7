package etcd_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// lockCycles acquires and releases the lock "cycles" n times, and returns the fencing tokens.
func lockCycles(t testing.TB, c *recipes.Client, n int) (tokens []uint64) {
	t.Helper()
	m := mutex(t, c, "cycles")
	for range n {
		hold := locktest.Lock(t, m.Lock)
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

// TestFollowResumesFromPosition checks that holds that were missed between two Follow calls are reported once each,
// with inexact times.
func TestFollowResumesFromPosition(t *testing.T) {
	t.Parallel()
	_, c := startAndDial(t)
	history, stop := recipetest.Follow(t, c, recipes.Position{})
	open := lock(t, c, "open")
	seen := lockCycles(t, c, 3)
	eventually(t, "all holds to be reported", func() bool {
		holds := history.Holds("cycles")
		return slices.Equal(seen, tokensOf(holds)) && !holds[2].Ended.IsZero() && len(history.Holds("open")) == 1
	})
	stop()
	from := history.Position()
	require.NotEmpty(t, from.Service)

	missed := lockCycles(t, c, 40)
	unlock(t, open)
	history, _ = recipetest.Follow(t, c, from)
	live := lockCycles(t, c, 1)
	eventually(t, "all holds to be reported", func() bool {
		holds := history.Holds("cycles")
		return len(holds) > 0 && holds[len(holds)-1].Token == live[0] && !holds[len(holds)-1].Ended.IsZero()
	})
	holds := history.Holds("cycles")
	require.Equal(t, append(missed, live...), tokensOf(holds))
	for i, hold := range holds {
		require.Equal(t, i == len(missed), hold.Ended.Exact())
		require.Equal(t, recipes.EndReleased, hold.End)
		require.False(t, hold.Ended.After.After(hold.Ended.At))
		if i < len(missed) {
			require.False(t, hold.Ended.After.Before(from.At))
		}
	}
	history.Shows(t, "open", "mutex  holds since some time, released some time")
}

// TestFollowFromUnavailablePosition starts at a compacted revision, and at a position in another cluster.
func TestFollowFromUnavailablePosition(t *testing.T) {
	t.Parallel()
	server, c := startAndDial(t)
	lost := lockCycles(t, c, 5)
	compact(t, server)
	kept := lockCycles(t, c, 5)

	from := recipes.Position{Position: driver.Position{Revision: 1}} // the first revision
	history, _ := recipetest.Follow(t, c, from)
	eventually(t, "the retained holds to be reported", func() bool { return slices.Equal(kept, tokensOf(history.Holds("cycles"))) })
	require.NotContains(t, tokensOf(history.Holds("cycles")), lost[4])

	from.Service, from.Revision = "another", kept[0]>>12
	history, _ = recipetest.Follow(t, c, from)
	live := lockCycles(t, c, 1)
	eventually(t, "the new hold to be reported", func() bool { return slices.Equal(live, tokensOf(history.Holds("cycles"))) })
}

func TestFollowSurvivesRestart(t *testing.T) {
	t.Parallel()
	server, c := startAndDial(t)
	history, _ := recipetest.Follow(t, c, recipes.Position{})
	before := lockCycles(t, c, 2)
	server.Restart(t)
	after := lockCycles(t, c, 20)
	eventually(t, "all holds to be reported", func() bool { return slices.Equal(append(before, after...), tokensOf(history.Holds("cycles"))) })
}

// TestFollowWithSlowConsumer checks that a consumer that stalls still receives every hold, and that holds reported late
// have inexact times.
func TestFollowWithSlowConsumer(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	_, c := startAndDial(t)
	var held []uint64
	holds := map[uint64]recipes.HoldRecord{}
	reported := map[uint64]int{} // by token: the value of resyncs when the hold was reported
	var open *recipes.Hold
	resyncs := 0
	for ev, err := range c.Follow(t.Context(), recipes.Position{}) {
		require.NoError(t, err)
		switch ev.Type {
		case recipes.EventBegun:
			resyncs++
		case recipes.EventSynced:
			if resyncs > 1 {
				require.Equal(t, resyncs, reported[open.Token()], "an open hold is reported again before EventSynced")
			} else {
				open = lock(t, c, "open")
				held = lockCycles(t, c, 1200)
				time.Sleep(2 * time.Second) // the stall under test
				held = append(held, lockCycles(t, c, 1)...)
			}
		case recipes.EventHold:
			reported[ev.Hold.Token] = resyncs
			if ev.Hold.Name != "open" {
				holds[ev.Hold.Token] = ev.Hold
			}
		}
		if last, ok := holds[slices.Max(append(held, 0))]; ok && !last.Ended.IsZero() && resyncs > 1 {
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

// TestFollowDetectsReplacedCluster starts a new cluster, with unrelated revisions, at the same address.
func TestFollowDetectsReplacedCluster(t *testing.T) {
	t.Parallel()
	server, c := startAndDial(t)
	history, stop := recipetest.Follow(t, c, recipes.Position{})
	before := lockCycles(t, c, 5)
	eventually(t, "all holds to be reported", func() bool { return slices.Equal(before, tokensOf(history.Holds("cycles"))) })
	was := history.Position().Service
	server.Stop()
	o := etcdtest.Options()
	o.Listen = server.Addr()
	testwait.Refused(t, o.Listen)
	etcdtest.StartWith(t, o)
	eventually(t, "the new cluster to be followed", func() bool { return history.Position().Service != was })
	unlock(t, lock(t, c, "other"))
	history.Shows(t, "other", "mutex  holds, released")
	stop()
	require.NoError(t, c.Close()) // before the second server stops
}

func TestFollowLimitsReplay(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	store := etcd.NewStore(server.Client(t), "/lockctl", quiet.TTL, quiet.Timeout)
	etcd.SetReplayLimits(store, 20, 1<<30, 1<<30, time.Hour) // each hold takes two revisions
	c := newClient(t, store, nil)
	held := lockCycles(t, c, 40)
	history, stop := recipetest.Follow(t, c, recipes.Position{Position: driver.Position{Revision: 2}})
	reported := tokensOf(history.Holds("cycles"))
	require.Equal(t, held[len(held)-len(reported):], reported)
	require.Greater(t, len(reported), 8)
	require.Less(t, len(reported), 12)
	stop()
}
