package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A gapStore can disconnect its watch, which then skips to the latest state.
type gapStore struct {
	driver.Store
	gap    sync.Mutex
	cancel context.CancelFunc
}

func (s *gapStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	for ctx.Err() == nil {
		var connected context.Context
		connected, s.cancel = context.WithCancel(ctx)
		_ = s.Store.Watch(connected, scope, sink)
		s.cancel()
		s.gap.Lock()
		s.gap.Unlock() //nolint:staticcheck // waits for the end of the gap
	}
	return ctx.Err()
}

// A markerTest has an operator, and a waiter that misses the operator's steps. Both use the name "a".
type markerTest struct {
	t                *testing.T
	operator, waiter *recipes.Client
	store            *hookstore.Store // the operator's
	link             *gapStore        // the waiter's
}

func newMarkerTest(t *testing.T) *markerTest {
	server := memory.NewServer()
	m := &markerTest{t: t, store: hookstore.New(t, server, nil), link: &gapStore{Store: hookstore.New(t, server, nil)}}
	m.operator = m.store.Open(t, nil)
	var err error
	m.waiter, err = recipes.NewClient(m.link, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.waiter.Close()) })
	return m
}

func (m *markerTest) latch(c *recipes.Client, count int) *recipes.Latch {
	l, err := c.Latch("a", count)
	require.NoError(m.t, err)
	return l
}

func (m *markerTest) barrier(c *recipes.Client, name string) *recipes.Barrier {
	b, err := c.Barrier(name)
	require.NoError(m.t, err)
	return b
}

// do runs the operator's steps, each of which is a letter.
func (m *markerTest) do(steps string) {
	ctx := m.t.Context()
	countDown := func(count int) error {
		_, err := m.latch(m.operator, count).CountDown(ctx)
		return err
	}
	for _, step := range steps {
		require.NoError(m.t, map[rune]func() error{
			's': func() error { return m.barrier(m.operator, "a").Set(ctx) },
			'l': func() error { return m.barrier(m.operator, "a").Lift(ctx) },
			'B': func() error { return m.operator.Remove(ctx, recipes.KindBarrier, "a") },
			'd': func() error { return countDown(2) },
			'1': func() error { return countDown(1) },
			'r': func() error { return m.latch(m.operator, 2).Remove(ctx) },
			'L': func() error { return m.operator.Remove(ctx, recipes.KindLatch, "a") },
		}[step]())
	}
}

// outcome starts wait after the steps in before, and returns its result once it has skipped those in missed.
func (m *markerTest) outcome(wait func(context.Context) error, before, missed string) error {
	m.do(before)
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- wait(ctx) }()
	synctest.Wait()
	m.link.gap.Lock()
	m.link.cancel()
	m.do(missed)
	m.link.gap.Unlock()
	return <-result
}

type markerCase struct {
	before, missed string
	want           error
}

func TestBarrierWaiterPassesOnlyAfterALift(t *testing.T) {
	for name, c := range map[string]markerCase{
		"never set":                    {},
		"lifted earlier":               {before: "sl"},
		"lifted":                       {"s", "l", nil},
		"lifted and set":               {"s", "ls", nil},
		"lifted and removed":           {"s", "lB", nil},
		"set again earlier":            {"sls", "", context.DeadlineExceeded},
		"removed":                      {"s", "B", recipes.ErrConflict},
		"removed after an earlier use": {"sls", "B", recipes.ErrConflict},
		"removed and set":              {"s", "Bs", context.DeadlineExceeded},
		"removed, set and lifted":      {"s", "Bsl", nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMarkerTest(t)
				require.ErrorIs(t, m.outcome(m.barrier(m.waiter, "a").Wait, c.before, c.missed), c.want)
			})
		})
	}
}

func TestLatchWaiterPassesOnlyAtZero(t *testing.T) {
	for name, c := range map[string]markerCase{
		"opened":                       {"d", "d", nil},
		"opened and removed":           {"d", "dr", nil},
		"removed by an operator":       {"d", "dL", nil},
		"opened and reused":            {"d", "drd", nil},
		"short-lived":                  {"", "ddr", nil},
		"short-lived and reused":       {"ddr", "ddrd", nil},
		"short-lived with other count": {"", "1rd", recipes.ErrConflict},
		"opened earlier":               {"ddr", "", context.DeadlineExceeded},
		"opened earlier and reused":    {"ddr", "d", context.DeadlineExceeded},
		"removed while closed":         {"d", "L", recipes.ErrConflict},
		"restarted":                    {"ddrd", "Ld", recipes.ErrConflict},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMarkerTest(t)
				require.ErrorIs(t, m.outcome(m.latch(m.waiter, 2).Wait, c.before, c.missed), c.want)
			})
		})
	}
}

func TestMarkersAreHiddenAndPruned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ctx := newMarkerTest(t), t.Context()
		m.do("slddr")
		objects, err := m.operator.Objects(ctx, recipes.Filter{})
		require.NoError(t, err)
		require.Empty(t, objects)
		require.NoError(t, m.barrier(m.operator, "set").Set(ctx))
		for i, want := range []int{4, 4} { // one marker records the search, and the second lift prunes that of "a"
			time.Sleep(13 * time.Hour)
			b := m.barrier(m.operator, fmt.Sprint(i))
			require.NoError(t, errors.Join(b.Set(ctx), b.Lift(ctx)))
			stored, err := m.store.List(ctx, driver.Scope{Space: driver.SpaceBarrier, Prefix: true})
			require.NoError(t, err)
			require.Len(t, stored, want)
		}
	})
}

func TestClientsTakeTurnsToPruneMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ctx := newMarkerTest(t), t.Context()
		lift := func(c *recipes.Client, name string) int {
			b := m.barrier(c, name)
			require.NoError(t, errors.Join(b.Set(ctx), b.Lift(ctx)))
			stored, err := m.store.List(ctx, driver.Scope{Space: driver.SpaceBarrier, Name: "a"})
			require.NoError(t, err)
			return len(stored)
		}
		lift(m.operator, "a")
		time.Sleep(23*time.Hour + 50*time.Minute)
		require.Equal(t, 1, lift(m.operator, "b"))
		time.Sleep(20 * time.Minute)
		require.Equal(t, 1, lift(m.waiter, "c"), "the operator has just searched")
		time.Sleep(time.Hour)
		require.Zero(t, lift(m.waiter, "d"))
	})
}

func TestRetriedCountdownCountsOnce(t *testing.T) {
	errNoReply := errors.New("no reply")
	run := func(name string, test func(*testing.T, *markerTest, *recipes.Latch)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMarkerTest(t)
				test(t, m, m.latch(m.operator, 3))
			})
		})
	}
	requireLeft := func(t *testing.T, want int) func(int, error) {
		return func(left int, err error) {
			t.Helper()
			require.NoError(t, err)
			require.Equal(t, want, left)
		}
	}
	loseReply := func(m *markerTest, then func()) {
		m.store.Once(m.t, "Swap", driver.SpaceLatch, func(_ context.Context, apply func() error) error {
			require.NoError(m.t, apply())
			then()
			return errNoReply
		})
	}
	run("outage", func(t *testing.T, m *markerTest, l *recipes.Latch) {
		loseReply(m, func() { m.store.Once(t, "List", driver.SpaceLatch, hookstore.Fail(errNoReply)) })
		_, err := l.CountDown(t.Context())
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		requireLeft(t, 2)(l.CountDown(t.Context()))
		requireLeft(t, 1)(l.CountDown(t.Context()))
	})
	run("overwritten", func(t *testing.T, m *markerTest, l *recipes.Latch) {
		loseReply(m, func() { requireLeft(t, 1)(m.latch(m.waiter, 3).CountDown(t.Context())) })
		requireLeft(t, 1)(l.CountDown(t.Context()))
	})
	run("opened and removed", func(t *testing.T, m *markerTest, _ *recipes.Latch) {
		loseReply(m, func() { require.NoError(t, m.latch(m.waiter, 1).Remove(t.Context())) })
		l := m.latch(m.operator, 1)
		requireLeft(t, 0)(l.CountDown(t.Context()))
		requireLeft(t, 1)(l.Left(t.Context()))
	})
	run("another process", func(t *testing.T, m *markerTest, l *recipes.Latch) {
		requireLeft(t, 2)(l.CountDownAs(t.Context(), "shard-1"))
		requireLeft(t, 1)(l.CountDownAs(t.Context(), "shard-2"))
		requireLeft(t, 1)(m.latch(m.waiter, 3).CountDownAs(t.Context(), "shard-1"))
		requireLeft(t, 0)(l.CountDownAs(t.Context(), "shard-3"))
		require.NoError(t, l.Remove(t.Context()))
		requireLeft(t, 2)(l.CountDownAs(t.Context(), "shard-1"))
		_, err := l.CountDownAs(t.Context(), "")
		require.ErrorIs(t, err, recipes.ErrInvalid)
	})
}

// TestUpdateConfirmsAReadThatItDoesNotWrite checks that a stale read, as from a deposed leader, cannot make an update fail.
func TestUpdateConfirmsAReadThatItDoesNotWrite(t *testing.T) {
	store, err := memory.NewStore(memory.NewServer(), nil)
	require.NoError(t, err)
	c, err := recipes.NewClient(staleStore{store}, nil)
	require.NoError(t, err)
	defer c.Close()
	r, err := recipes.NewRegister[int](c, "stock")
	require.NoError(t, err)
	_, err = r.CompareAndSwap(t.Context(), 0, 5)
	require.NoError(t, err)
	v, err := r.Update(t.Context(), func(n int) (int, error) {
		if n == 0 {
			return 0, errors.New("sold out")
		}
		return n - 1, nil
	})
	require.NoError(t, err)
	require.Equal(t, 4, v.Value)
}

// A staleStore seems empty unless a read is confirmed.
type staleStore struct{ driver.Store }

func (s staleStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if !scope.Confirm {
		return nil, nil
	}
	return s.Store.List(ctx, scope)
}
