package recipetest

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
)

func doubleBarrier(t testing.TB, c *recipes.Client, name string, count int) *recipes.DoubleBarrier {
	t.Helper()
	b, err := c.DoubleBarrier(name, count)
	require.NoError(t, err)
	return b
}

// An enterAttempt is an Enter call that runs in the background.
type enterAttempt = locktest.Attempt[*recipes.Crossing]

func enterAsync(ctx context.Context, b *recipes.DoubleBarrier) *enterAttempt {
	return locktest.Async(ctx, b.Enter)
}

func leaveAsync(c *recipes.Crossing) *locktest.Attempt[struct{}] {
	return runAsync(func() error { return c.Leave(context.Background()) })
}

// requireBlocked fails the test if the call returns within 150 ms. On a busy machine, it can miss a call that returns
// incorrectly but slowly.
func requireBlocked[H any](t testing.TB, a *locktest.Attempt[H], why string) {
	t.Helper()
	select {
	case <-a.Done():
		t.Fatalf("returned %v: %s", a.Err, why)
	case <-time.After(150 * time.Millisecond):
	}
}

func testDoubleBarrier(t *testing.T, env *testEnv) {
	ctx := context.Background()
	ba, bb := doubleBarrier(t, env.client(t, Options{}), "double", 3), doubleBarrier(t, env.client(t, Options{}), "double", 3)
	first, second := enterAsync(ctx, ba), enterAsync(ctx, bb)
	requireBlocked(t, first, "only two of three participants have arrived")
	require.True(t, second.Waiting())
	third := enterAsync(ctx, ba)
	c1, c2, c3 := first.Granted(t), second.Granted(t), third.Granted(t)
	late := enterAsync(ctx, bb)
	requireBlocked(t, late, "the round is full")
	_, err := ba.Enter(c1.Context())
	require.ErrorIs(t, err, recipes.ErrDeadlock)
	require.True(t, c1.Deadline().After(time.Now()))

	l1, l2 := leaveAsync(c1), leaveAsync(c2)
	requireBlocked(t, l1, "one participant has not left")
	early := enterAsync(ctx, ba) // joins the next round while this one is running
	requireBlocked(t, early, "the round is not over")
	require.True(t, l2.Waiting())
	require.ErrorIs(t, c1.Leave(canceledContext()), context.Canceled)
	require.NoError(t, c3.Leave(ctx))
	require.NoError(t, l1.Wait(t).Err)
	require.NoError(t, l2.Wait(t).Err)
	require.NoError(t, c1.Leave(ctx), "Leave is idempotent")
	require.True(t, late.Waiting() && early.Waiting(), "the next round has only two of three participants")
	last := enterAsync(ctx, bb)
	var leaving []*locktest.Attempt[struct{}]
	for _, e := range []*enterAttempt{late, early, last} {
		leaving = append(leaving, leaveAsync(e.Granted(t)))
	}
	for _, l := range leaving {
		require.NoError(t, l.Wait(t).Err)
	}

	c := env.client(t, Options{})
	_, err = doubleBarrier(t, c, "double", 2).Enter(ctx)
	require.ErrorIs(t, err, recipes.ErrConflict)
	_, err = c.DoubleBarrier("double", 0)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = c.DoubleBarrier("", 2)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// testDoubleBarrierRounds checks that participants start and finish each of several back-to-back rounds together.
func testDoubleBarrierRounds(t *testing.T, env *testEnv) {
	const members, rounds = 3, 4
	var arrived, left atomic.Int32
	var wg sync.WaitGroup
	for range members {
		b := doubleBarrier(t, env.client(t, Options{}), "rounds", members)
		wg.Go(func() {
			for round := range int32(rounds) {
				arrived.Add(1)
				c, err := b.Enter(context.Background())
				if !assert.NoError(t, err) {
					return
				}
				if n := arrived.Load(); n != members*(round+1) {
					t.Errorf("round %d started after only %d arrivals", round, n)
				}
				left.Add(1)
				assert.NoError(t, c.Leave(context.Background()))
				if n := left.Load(); n < members*(round+1) {
					t.Errorf("round %d ended after only %d departures", round, n)
				}
			}
		})
	}
	wg.Wait()
}

// testDoubleBarrierGiveUp cancels one participant just as the other arrives. Either both enter or neither does.
func testDoubleBarrierGiveUp(t *testing.T, env *testEnv) {
	ba, bb := doubleBarrier(t, env.client(t, Options{}), "give-up", 2), doubleBarrier(t, env.client(t, Options{}), "give-up", 2)
	for i := range 8 {
		ctx, cancel := context.WithCancel(context.Background())
		canceled, other := enterAsync(ctx, ba), enterAsync(context.Background(), bb)
		pause := time.Duration(i) * time.Millisecond
		time.Sleep(pause) // varies the timing of the cancellation
		cancel()
		canceled.Wait(t)
		if canceled.Err == nil {
			leaving := leaveAsync(canceled.Hold)
			require.NoError(t, other.Granted(t).Leave(context.Background()))
			require.NoError(t, leaving.Wait(t).Err)
			continue
		}
		require.ErrorIs(t, canceled.Err, context.Canceled)
		requireBlocked(t, other, "the canceled participant does not count")
		third := enterAsync(context.Background(), ba)
		leaving := leaveAsync(third.Granted(t))
		require.NoError(t, other.Granted(t).Leave(context.Background()))
		require.NoError(t, leaving.Wait(t).Err)
	}
}

// testDoubleBarrierDeath expires a participant's session, first while it waits and then after it has entered.
func testDoubleBarrierDeath(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	ba, bb := doubleBarrier(t, a, "death", 2), doubleBarrier(t, b, "death", 2)
	expiring := enterAsync(ctx, ba)
	requireBlocked(t, expiring, "the other participant has not arrived")
	expired := ""
	eventually(t, "the participant to detect the loss", func() bool {
		if id := a.SessionID(); id != "" && id != expired { // Enter retries if it had no entry yet
			env.server.Expire(t, id)
			expired = id
		}
		return !expiring.Waiting()
	})
	require.ErrorIs(t, expiring.Err, recipes.ErrLost)
	waits := enterAsync(ctx, bb)
	requireBlocked(t, waits, "the other participant's session has expired")
	again := enterAsync(ctx, ba).Granted(t)
	other := waits.Granted(t)
	leaving := leaveAsync(other)
	requireBlocked(t, leaving, "the other participant has not left")
	env.server.Expire(t, a.SessionID())
	await(t, again.Context().Done(), "the participant to detect the loss")
	require.NoError(t, leaving.Wait(t).Err, "an expired participant counts as having left")
	require.ErrorIs(t, again.Leave(ctx), recipes.ErrLost)
}

// testDoubleBarrierForgotten deletes a barrier's stored state while a participant waits, as an operator could. The
// participants must recreate it.
func testDoubleBarrierForgotten(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	ba, bb := doubleBarrier(t, a, "phase", 2), doubleBarrier(t, b, "phase", 2)
	stored, err := recipes.NewRegisterIn[any](b, "round", "phase")
	require.NoError(t, err)
	first := enterAsync(ctx, ba)
	var version uint64
	eventually(t, "the count to be stored", func() bool {
		v, err := stored.Get(ctx)
		version = v.Version
		return err == nil && version != 0
	})
	require.NoError(t, stored.Delete(ctx, version))
	second := enterAsync(ctx, bb)
	ca, cb := first.Granted(t), second.Granted(t)
	left := leaveAsync(ca)
	require.NoError(t, cb.Leave(ctx))
	require.NoError(t, left.Wait(t).Err)
}
