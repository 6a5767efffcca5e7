package recipes_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A laggingStore has a clock that is behind its clients'.
type laggingStore struct {
	driver.Store
	lag    time.Duration
	hidden bool
	err    error
	reads  atomic.Int64
}

func (s *laggingStore) ReadClock(context.Context) (time.Time, error) {
	s.reads.Add(1)
	if s.hidden || s.err != nil {
		return time.Time{}, s.err
	}
	return time.Now().Add(-s.lag), nil
}

// freezeForAMinute returns a client of s, and the end of the freeze that it has set on the lock "x".
func (s *laggingStore) freezeForAMinute(t *testing.T) (*recipes.Client, time.Time) {
	s.Store = noError(memory.NewStore(memory.NewServer(), nil))
	c := noError(recipes.NewClient(s, nil))
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c, noError(c.Freeze(t.Context(), "x", &recipes.FreezeOptions{Until: time.Now().Add(time.Minute)})).Until
}

func TestFreezeEndsByBothClocks(t *testing.T) {
	for name, tc := range map[string]struct {
		store    *laggingStore
		late     time.Duration
		maxReads int64
	}{
		"agreeing": {&laggingStore{lag: time.Second}, 0, 1},
		"ahead":    {&laggingStore{lag: -time.Hour}, 0, 1},
		"hidden":   {&laggingStore{hidden: true}, 0, 1},
		"behind":   {&laggingStore{lag: time.Hour}, time.Hour - 2*time.Second, 70},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, until := tc.store.freezeForAMinute(t)
				m := noError(c.Mutex("x", nil))
				locktest.Unlock(t, noError(m.Lock(t.Context())))
				require.InDelta(t, tc.late, time.Since(until), float64(time.Millisecond))
				time.Sleep(time.Minute)
				locktest.Unlock(t, noError(m.TryLock(t.Context())))
				require.LessOrEqual(t, tc.store.reads.Load(), tc.maxReads)
			})
		})
	}
}

func TestFastClockNeitherPassesNorDropsAFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, until := (&laggingStore{lag: time.Hour}).freezeForAMinute(t)
		time.Sleep(time.Until(until) - time.Second)
		require.NotNil(t, noError(c.Frozen(t.Context(), recipes.KindJob, "x")))
		time.Sleep(2 * time.Second)
		require.NotNil(t, noError(c.Frozen(t.Context(), recipes.KindJob, "x")), "the cache must not end it")
		noError(c.Freeze(t.Context(), "y", nil))
		require.Len(t, noError(c.Freezes(t.Context())), 2)
		_, err := noError(c.Mutex("x", nil)).TryLock(t.Context())
		require.ErrorIs(t, err, recipes.ErrFrozen)
	})
}

func TestFreezeDoesNotEndWhileTheClockIsUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, until := (&laggingStore{err: errReset}).freezeForAMinute(t)
		time.Sleep(time.Until(until))
		_, err := c.Frozen(t.Context(), recipes.KindJob, "x")
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		time.Sleep(24 * time.Hour)
		require.Nil(t, noError(c.Frozen(t.Context(), recipes.KindJob, "x")), "a freeze that ended long ago costs no request")
	})
}
