package ratelimit

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestTraceReportsEachDecisionOnce(t *testing.T) {
	type span struct{}
	synctest.Test(t, func(t *testing.T) {
		var traced []recipes.DecisionInfo
		link := &memory.Link{}
		client, err := memory.Open(memory.NewServer(), &memory.Options{Link: link, Client: recipes.ClientOptions{Trace: &recipes.Trace{
			Decided: func(ctx context.Context, d recipes.DecisionInfo) {
				require.Equal(t, true, ctx.Value(span{}))
				traced = append(traced, d)
			},
		}}})
		require.NoError(t, err)
		ctx := context.WithValue(t.Context(), span{}, true)
		// expectTrace checks that exactly one decision was traced since the last call, and that it matches.
		expectTrace := func(name, key string, want recipes.DecisionInfo, err error) {
			t.Helper()
			require.Len(t, traced, 1)
			got := traced[0]
			traced = nil
			require.ErrorIs(t, got.Err, err)
			want.Engine, want.Name, want.Key, want.Err = "memory", name, key, got.Err
			require.Equal(t, want, got)
		}
		o := &Options{Config: Config{Rate: PerSecond(1), Burst: 10}}
		l := mustNew(t, client, o)

		_, err = l.AllowN(ctx, "", 10)
		require.NoError(t, err)
		expectTrace("api", "", recipes.DecisionInfo{Tokens: 10, OK: true}, nil)
		_, err = l.Allow(ctx, "")
		require.NoError(t, err)
		expectTrace("api", "", recipes.DecisionInfo{Tokens: 1}, nil)
		_, err = l.AllowN(ctx, "ann", 0)
		expectTrace("api", "ann", recipes.DecisionInfo{}, err)
		start := time.Now()
		_, err = l.WaitN(ctx, "", 3)
		require.NoError(t, err)
		expectTrace("api", "", recipes.DecisionInfo{Tokens: 3, OK: true, Waited: time.Since(start)}, nil)
		_, err = l.WaitN(ctx, "", 11)
		require.ErrorIs(t, err, ErrTooMany)
		expectTrace("api", "", recipes.DecisionInfo{Tokens: 11}, ErrTooMany)

		start = time.Now()
		r, err := l.ReserveN(ctx, "", 5)
		require.NoError(t, err)
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err = r.Wait(short)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Empty(t, traced, "the reservation is still pending")
		<-r.Ready()
		waited := time.Since(start)
		time.Sleep(100 * time.Millisecond) // must not count as waiting
		for range 2 {
			_, err = r.Wait(ctx)
			require.NoError(t, err)
		}
		r.Cancel()
		expectTrace("api", "", recipes.DecisionInfo{Tokens: 5, OK: true, Waited: waited}, nil)
		r, err = l.Reserve(ctx, "")
		require.NoError(t, err)
		r.Cancel()
		r.Cancel()
		_, err = r.Wait(ctx)
		expectTrace("api", "", recipes.DecisionInfo{Tokens: 1}, err)

		_, err = Take(ctx, client, "api", "bob", 2, o)
		require.NoError(t, err)
		expectTrace("api", "bob", recipes.DecisionInfo{Tokens: 2, OK: true}, nil)
		uploads, err := NewConcurrency(client, "uploads", 1)
		require.NoError(t, err)
		hold, err := uploads.Acquire(ctx, "")
		require.NoError(t, err)
		expectTrace("uploads", "", recipes.DecisionInfo{Tokens: 1, OK: true}, nil)
		_, _, err = uploads.TryAcquire(ctx, "")
		require.NoError(t, err)
		expectTrace("uploads", "", recipes.DecisionInfo{Tokens: 1}, nil)
		require.NoError(t, hold.Unlock(ctx))

		link.StallBoth()
		short, cancel = context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_, err = l.WaitN(short, "", 10)
		expectTrace("api", "", recipes.DecisionInfo{Tokens: 10, Waited: 5 * time.Second}, context.DeadlineExceeded)
		require.ErrorContains(t, err, recipes.ErrUnavailable.Error(), "the error should mention the outage")
		_, err = l.AllowN(ctx, "", 10)
		require.NoError(t, err)
		expectTrace("api", "", recipes.DecisionInfo{Tokens: 10, Degraded: true}, nil)
		link.Resume()
		require.NoError(t, l.Close(ctx))
		_, err = l.Wait(ctx, "ann")
		require.Error(t, err)
		expectTrace("api", "ann", recipes.DecisionInfo{Tokens: 1}, recipes.ErrClosed)
		require.NoError(t, client.Close())
	})
}

// This covers the fast path, without a Trace.
func TestAllowAllocatesNothing(t *testing.T) {
	o := &Options{Config: Config{Rate: PerSecond(1_000_000), Burst: 1_000_000}}
	withCountingStore(t, o, func(t *testing.T, _ *recipes.Client, l *Limiter, _ *countingStore) {
		require.Zero(t, testing.AllocsPerRun(1000, func() {
			if _, err := l.Allow(t.Context(), ""); err != nil {
				t.Error(err)
			}
		}))
	})
}
