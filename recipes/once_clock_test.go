package recipes_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/stopwatch"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A slowClock is a store whose clock has stopped, so that its clients' clocks run ahead.
type slowClock struct {
	driver.Store
	now time.Time
}

func (s slowClock) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := s.Store.List(ctx, scope)
	for i := range entries {
		entries[i].Created = s.now
	}
	return entries, err
}

func (s slowClock) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	e, err := s.Store.Swap(ctx, old, value)
	e.Created = s.now
	return e, err
}

func TestOnceExpiresByTheStoresClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newAgeUser(t, memory.NewServer(), time.Hour, 0)
		u.Store = slowClock{u.Store, time.Now()}
		u.do("key", "first")
		time.Sleep(3 * time.Hour)
		require.Equal(t, "first", u.do("key", "again"))
	})
}

func TestOnceIgnoresTheWritersClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newAgeUser(t, memory.NewServer(), time.Hour, 0)
		u.Store = slowWriter{u.Store}
		u.do("key", "first")
		require.Equal(t, "first", u.do("key", "again"))
	})
}

// A slowWriter writes timestamps like a client whose clock is a year behind.
type slowWriter struct{ driver.Store }

func (s slowWriter) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	if value != nil && old.Queue.Space == driver.SpaceRecord {
		value = bytes.ReplaceAll(value, []byte(`"2000-`), []byte(`"1999-`))
	}
	return s.Store.Swap(ctx, old, value)
}

// A backdatingStore is a slowWriter that has a stopwatch instead of a clock.
type backdatingStore struct {
	slowWriter
	driver.Stopwatch
}

func (s backdatingStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := s.Store.List(ctx, scope)
	for i := range entries {
		entries[i].Created = time.Time{}
	}
	return entries, err
}

const noElections = 100 * 365 * 24 * time.Hour

func newStopwatchUser(t *testing.T, w *stopwatch.Stopwatch) *onceUser {
	store, err := memory.NewStore(w.Server, &memory.Options{TTL: time.Hour})
	require.NoError(t, err)
	u := &onceUser{Store: store, t: t, client: newClient(t, backdatingStore{slowWriter{store}, w})}
	t.Cleanup(func() { require.NoError(t, u.client.Close()) })
	u.once, err = recipes.NewOnce[string](u.client, "pay", &recipes.OnceOptions{Retention: time.Hour})
	require.NoError(t, err)
	return u
}

func TestOnceExpiresByTheStopwatch(t *testing.T) {
	for term, late := range map[time.Duration]time.Duration{noElections: 6 * time.Minute, 10 * time.Minute: 13 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			w := &stopwatch.Stopwatch{Server: memory.NewServer(), Term: term}
			a, b := newStopwatchUser(t, w), newStopwatchUser(t, w)
			expiry := int((time.Hour + late) / time.Minute)
			for minute := range 200 {
				a.do(fmt.Sprint(minute), "first")
				if minute >= 60 {
					require.Equal(t, "first", b.do(fmt.Sprint(minute-60), "again"))
				}
				if minute >= expiry {
					require.Equal(t, "again", b.do(fmt.Sprint(minute-expiry), "again"))
				}
				time.Sleep(time.Minute)
			}
			time.Sleep(75*time.Minute + late)
			require.Zero(t, stored(t, w.Server, driver.SpaceRecord))
		})
	}
}

func TestOnceResultsAgeWhileNoClientRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &stopwatch.Stopwatch{Server: memory.NewServer(), Term: noElections}
		for i, want := range []string{"0", "0", "2", "2", "4"} {
			u := newStopwatchUser(t, w)
			require.Equal(t, want, u.do("key", fmt.Sprint(i)))
			require.NoError(t, u.client.Close())
			time.Sleep(31 * time.Minute)
		}
	})
}

// TestOnceIgnoresACopiedTimeline copies the state to a server with lower versions, as "etcdctl make-mirror" does.
func TestOnceIgnoresACopiedTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from := newStopwatchUser(t, &stopwatch.Stopwatch{Server: memory.NewServer(), Term: noElections})
		to := newStopwatchUser(t, &stopwatch.Stopwatch{Server: memory.NewServer(), Term: noElections})
		for i := range 100 {
			from.do(fmt.Sprint(i), "")
		}
		time.Sleep(2 * time.Hour)
		state, err := from.Store.List(t.Context(), driver.Scope{Space: driver.SpaceRetention, Name: "pay"})
		require.NoError(t, err)
		_, err = to.Store.Swap(t.Context(), driver.Entry{Queue: state[0].Queue}, state[0].Value)
		require.NoError(t, err)
		to.do("key", "first")
		time.Sleep(59 * time.Minute)
		require.Equal(t, "first", to.do("key", "again"))
	})
}
