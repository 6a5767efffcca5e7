package recipetest

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
)

func doubleBarrier(t testing.TB, c *recipes.Client, name string, count int) *recipes.DoubleBarrier {
	t.Helper()
	b, err := c.DoubleBarrier(name, count)
	require.NoError(t, err)
	return b
}

// entering is a call to Enter that runs while the test goes on.
type entering = locktest.Attempt[*recipes.Crossing]

func enterAside(ctx context.Context, b *recipes.DoubleBarrier) *entering {
	return locktest.Aside(ctx, b.Enter)
}

func leaveAside(c *recipes.Crossing) *locktest.Attempt[struct{}] {
	return waitAside(func() error { return c.Leave(context.Background()) })
}

// stays fails the test if the call returns within a while. A call that is wrong to
// return may take longer on a busy machine, and is then not noticed here.
func stays[H any](t testing.TB, a *locktest.Attempt[H], why string) {
	t.Helper()
	select {
	case <-a.Done():
		t.Fatalf("returned %v: %s", a.Err, why)
	case <-time.After(150 * time.Millisecond):
	}
}

func testDoubleBarrier(t *testing.T, w *world) {
	ctx := context.Background()
	ba, bb := doubleBarrier(t, w.client(t, Options{}), "double", 3), doubleBarrier(t, w.client(t, Options{}), "double", 3)
	first, second := enterAside(ctx, ba), enterAside(ctx, bb)
	stays(t, first, "two of three are there")
	require.True(t, second.Waiting())
	third := enterAside(ctx, ba)
	c1, c2, c3 := first.Granted(t), second.Granted(t), third.Granted(t)
	late := enterAside(ctx, bb)
	stays(t, late, "the round has its members")
	_, err := ba.Enter(c1.Context())
	require.ErrorIs(t, err, recipes.ErrDeadlock)
	require.True(t, c1.Deadline().After(time.Now()))

	l1, l2 := leaveAside(c1), leaveAside(c2)
	stays(t, l1, "one is inside still")
	early := enterAside(ctx, ba) // for the next round, while this one lasts
	stays(t, early, "the round is not over")
	require.True(t, l2.Waiting())
	require.ErrorIs(t, c1.Leave(ended()), context.Canceled)
	require.NoError(t, c3.Leave(ctx))
	require.NoError(t, l1.Wait(t).Err)
	require.NoError(t, l2.Wait(t).Err)
	require.NoError(t, c1.Leave(ctx), "again")
	require.True(t, late.Waiting() && early.Waiting(), "two of three")
	last := enterAside(ctx, bb)
	var leaving []*locktest.Attempt[struct{}]
	for _, e := range []*entering{late, early, last} {
		leaving = append(leaving, leaveAside(e.Granted(t)))
	}
	for _, l := range leaving {
		require.NoError(t, l.Wait(t).Err)
	}

	c := w.client(t, Options{})
	_, err = doubleBarrier(t, c, "double", 2).Enter(ctx)
	require.ErrorIs(t, err, recipes.ErrConflict)
	_, err = c.DoubleBarrier("double", 0)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = c.DoubleBarrier("", 2)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// testDoubleBarrierRounds has members go through several rounds without a pause:
// they begin each together and end each together.
func testDoubleBarrierRounds(t *testing.T, w *world) {
	const members, turns = 3, 4
	var came, left atomic.Int32
	var wg sync.WaitGroup
	for range members {
		b := doubleBarrier(t, w.client(t, Options{}), "rounds", members)
		wg.Go(func() {
			for turn := range int32(turns) {
				came.Add(1)
				c, err := b.Enter(context.Background())
				if err != nil {
					t.Error(err)
					return
				}
				if n := came.Load(); n != members*(turn+1) {
					t.Errorf("round %d began when %d had come", turn, n)
				}
				left.Add(1)
				if err := c.Leave(context.Background()); err != nil {
					t.Error(err)
				}
				if n := left.Load(); n < members*(turn+1) {
					t.Errorf("round %d ended when %d had left", turn, n)
				}
			}
		})
	}
	wg.Wait()
}

// testDoubleBarrierGiveUp has members give up, just as the last one comes: either
// both are inside, or neither is.
func testDoubleBarrierGiveUp(t *testing.T, w *world) {
	ba, bb := doubleBarrier(t, w.client(t, Options{}), "give-up", 2), doubleBarrier(t, w.client(t, Options{}), "give-up", 2)
	for i := range 8 {
		ctx, cancel := context.WithCancel(context.Background())
		gives, remains := enterAside(ctx, ba), enterAside(context.Background(), bb)
		pause := time.Duration(i) * time.Millisecond
		time.Sleep(pause) // so that it hits at different moments
		cancel()
		gives.Wait(t)
		if gives.Err == nil {
			leaving := leaveAside(gives.Hold)
			require.NoError(t, remains.Granted(t).Leave(context.Background()))
			require.NoError(t, leaving.Wait(t).Err)
			continue
		}
		require.ErrorIs(t, gives.Err, context.Canceled)
		stays(t, remains, "the other was not counted")
		third := enterAside(context.Background(), ba)
		leaving := leaveAside(third.Granted(t))
		require.NoError(t, remains.Granted(t).Leave(context.Background()))
		require.NoError(t, leaving.Wait(t).Err)
	}
}

// testDoubleBarrierDeath ends the sessions of a member that waits and of one inside.
func testDoubleBarrierDeath(t *testing.T, w *world) {
	ctx := context.Background()
	a, b := w.client(t, Options{}), w.client(t, Options{})
	ba, bb := doubleBarrier(t, a, "death", 2), doubleBarrier(t, b, "death", 2)
	dies := enterAside(ctx, ba)
	stays(t, dies, "it is alone")
	expired := ""
	eventually(t, "the member to learn of its loss", func() bool {
		if id := a.SessionID(); id != "" && id != expired { // it enters anew if it was not in line yet
			w.server.Expire(t, id)
			expired = id
		}
		return !dies.Waiting()
	})
	require.ErrorIs(t, dies.Err, recipes.ErrLost)
	waits := enterAside(ctx, bb)
	stays(t, waits, "the other has died")
	again := enterAside(ctx, ba).Granted(t)
	remains := waits.Granted(t)
	leaving := leaveAside(remains)
	stays(t, leaving, "the other is inside")
	w.server.Expire(t, a.SessionID())
	await(t, again.Context().Done(), "the member to learn of its loss")
	require.NoError(t, leaving.Wait(t).Err, "who died has left")
	require.ErrorIs(t, again.Leave(ctx), recipes.ErrLost)
}

// testDoubleBarrierForgotten removes what is stored of a barrier while someone waits at it,
// as an operator can: it is stored anew.
func testDoubleBarrierForgotten(t *testing.T, w *world) {
	ctx := context.Background()
	a, b := w.client(t, Options{}), w.client(t, Options{})
	ba, bb := doubleBarrier(t, a, "phase", 2), doubleBarrier(t, b, "phase", 2)
	stored, err := recipes.NewRegisterIn[any](b, "round", "phase")
	require.NoError(t, err)
	first := enterAside(ctx, ba)
	var version uint64
	eventually(t, "the count to be stored", func() bool {
		v, err := stored.Get(ctx)
		version = v.Version
		return err == nil && version != 0
	})
	require.NoError(t, stored.Delete(ctx, version))
	second := enterAside(ctx, bb)
	ca, cb := first.Granted(t), second.Granted(t)
	left := leaveAside(ca)
	require.NoError(t, cb.Leave(ctx))
	require.NoError(t, left.Wait(t).Err)
}
