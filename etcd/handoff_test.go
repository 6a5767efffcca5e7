package etcd_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/etcdtest"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestCostOfTurns has sessions take turns at a lock: once they do, a release wakes one of them, by a watch that it
// has already.
func TestCostOfTurns(t *testing.T) {
	t.Parallel()
	t.Run("few", func(t *testing.T) { testCostOfTurns(t, 6) })
	t.Run("so many that the queue has a tail", func(t *testing.T) { testCostOfTurns(t, 40) })
}

func testCostOfTurns(t *testing.T, sessions int) {
	const turns = 30
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	server := etcdtest.Start(t)
	type turn struct {
		by    driver.Session
		own   driver.Entry
		first chan error
	}
	lineUp := func(by driver.Session) turn {
		own, ahead := enter(t, by)
		first := make(chan error, 1)
		go func() { // ends when it is first, or with the context
			var err error
			for ahead != nil && err == nil {
				ahead, err = by.(driver.Advancer).Advance(ctx, own, *ahead)
			}
			first <- err
		}()
		return turn{by, own, first}
	}
	var queue []turn
	for range sessions {
		store := etcd.NewStore(server.Client(t), "/test", patience, patience)
		etcd.TakeTurnsWithin(store, time.Minute)
		sess, err := store.Connect(ctx)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, sess.Close(context.Background())) })
		queue = append(queue, lineUp(sess))
	}
	take := func(turns int) {
		for range turns {
			next := queue[0]
			require.NoError(t, <-next.first)
			require.NoError(t, next.by.Leave(ctx, next.own))
			queue = append(queue[1:], lineUp(next.by))
		}
		require.NoError(t, <-queue[0].first)
		queue[0].first <- nil
	}
	take(3 * sessions)
	before := server.Counts(t)
	take(turns)
	after := server.Counts(t)
	require.Equal(t, before.Calls["Watch"], after.Calls["Watch"], "watches")
	require.Equal(t, turns, after.Events-before.Events, "events")
	// A server may tell of a removal a moment before it shows it. Who reads in that moment reads again.
	require.Less(t, after.Calls["Range"]-before.Calls["Range"], 3*turns/2, "reads")
}
