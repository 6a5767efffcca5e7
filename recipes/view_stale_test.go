package recipes_test

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// warningLog returns client options that send warnings to the channel.
func warningLog() (recipes.ClientOptions, chan error) {
	warnings := make(chan error, 16)
	return recipes.ClientOptions{Trace: &recipes.Trace{Warned: func(_ context.Context, err error) { warnings <- err }}}, warnings
}

func untilEnd[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		if err != nil {
			return err
		}
	}
	return nil
}

func orPanic[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// observers has the calls whose results cannot show an interruption, by the description in their warnings. Each runs until ctx is done.
var observers = map[string]func(ctx context.Context, c *recipes.Client) error{
	`register "x"`: func(ctx context.Context, c *recipes.Client) error {
		return untilEnd(orPanic(recipes.NewRegister[int](c, "x")).Watch(ctx))
	},
	`group "x"`: func(ctx context.Context, c *recipes.Client) error { return untilEnd(orPanic(c.Group("x")).Watch(ctx)) },
	`partition "x"`: func(ctx context.Context, c *recipes.Client) error {
		return untilEnd(orPanic(c.Partition("x", 2, nil)).Watch(ctx))
	},
	`the list of freezes`: func(ctx context.Context, c *recipes.Client) error { return untilEnd(c.WatchFreezes(ctx)) },
	`latch "x"`:           func(ctx context.Context, c *recipes.Client) error { return orPanic(c.Latch("x", 1)).Wait(ctx) },
	`barrier "x"`: func(ctx context.Context, c *recipes.Client) error {
		b := orPanic(c.Barrier("x"))
		return errors.Join(b.Set(ctx), b.Wait(ctx))
	},
	`queue "x"`: func(ctx context.Context, c *recipes.Client) error {
		_, err := orPanic(recipes.NewQueue[int](c, "x", nil)).Take(ctx)
		return err
	},
}

func TestInterruptedObserverWarns(t *testing.T) {
	for what, observe := range observers {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link := &memory.Link{}
				opts, warnings := warningLog()
				c := open(t, memory.NewServer(), &memory.Options{Link: link, TTL: time.Hour, Client: opts})
				defer c.Close()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				done := make(chan error, 1)
				go func() { done <- observe(ctx, c) }()
				outage := func(d time.Duration) {
					time.Sleep(time.Second)
					link.StallBoth()
					time.Sleep(d)
					link.Resume()
					time.Sleep(5 * time.Second)
				}

				outage(2 * time.Second)
				require.Empty(t, warnings, "a failover is not worth a warning")
				for range 2 {
					outage(time.Minute)
					require.Len(t, warnings, 2)
					lost, back := <-warnings, <-warnings
					require.ErrorIs(t, lost, recipes.ErrUnavailable)
					require.ErrorContains(t, lost, "the current state of "+what+" is unknown")
					require.NotErrorIs(t, back, recipes.ErrUnavailable)
					w, _ := errors.AsType[*recipes.Warning](back)
					require.Equal(t, slog.LevelInfo, w.Level)
				}
				require.Empty(t, done, "an outage does not end the call")
			})
		})
	}
}

func TestLaggingObserverWarnsAtOnce(t *testing.T) {
	for what, observe := range observers {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := &losableStore{Store: hookstore.New(t, memory.NewServer(), nil), lose: make(chan struct{}), cause: driver.ErrLagging}
				opts, warnings := warningLog()
				c := orPanic(recipes.NewClient(store, &opts))
				defer c.Close()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go func() { _ = observe(ctx, c) }()
				time.Sleep(time.Second)
				close(store.lose)
				synctest.Wait()
				require.Len(t, warnings, 1)
				require.ErrorIs(t, <-warnings, recipes.ErrUnavailable)
				time.Sleep(5 * time.Second)
				require.Empty(t, warnings, "an interruption is reported once")
			})
		})
	}
}

func TestWaitTimeoutClaimsOnlyKnownState(t *testing.T) {
	for what, known := range map[string]string{`barrier "x"`: "still set", `latch "x"`: "still closed"} {
		synctest.Test(t, func(t *testing.T) {
			link := &memory.Link{}
			opts, warnings := warningLog()
			c := open(t, memory.NewServer(), &memory.Options{Link: link, Client: opts})
			defer c.Close()
			wait := func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				return observers[what](ctx, c)
			}
			require.EqualError(t, wait(), what+": "+known+": context deadline exceeded")

			time.AfterFunc(time.Second, link.StallBoth)
			err := wait()
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorIs(t, err, recipes.ErrUnavailable)
			require.NotContains(t, err.Error(), known)
			time.Sleep(time.Minute)
			require.Empty(t, warnings, "the call has returned")
		})
	}
}

func TestWaitTimeoutBeforeFirstReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := hookstore.New(t, memory.NewServer(), nil)
		store.Filter = func(string, driver.Event) bool { return false }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, observers[`latch "x"`](ctx, store.Open(t, nil)), recipes.ErrUnavailable)
	})
}

func TestWaiterThatCannotWatchWarns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		holder := open(t, server, nil)
		defer holder.Close()
		hold := lock(t, holder, "x")
		store := hookstore.New(t, server, nil)
		var failing atomic.Bool
		store.Intercept(func(r hookstore.Request) hookstore.Hook {
			if failing.Load() && (r.Method == "Await" || r.Method == "Ahead") {
				return hookstore.Fail(errors.New("the member is not current"))
			}
			return nil
		})
		opts, warnings := warningLog()
		waiter, granted := store.Open(t, &opts), make(chan error)
		go func() { _, err := newMutex(t, waiter, "x", nil).Lock(t.Context()); granted <- err }()
		fail := func(d time.Duration) {
			time.Sleep(time.Minute)
			failing.Store(true)
			server.Restart()
			time.Sleep(d)
			failing.Store(false)
		}

		fail(5 * time.Second)
		fail(5 * time.Second)
		require.Empty(t, warnings)
		fail(time.Minute)
		require.Len(t, warnings, 1)
		require.ErrorContains(t, <-warnings, `lock "x": this waiter may miss its turn`)
		require.NoError(t, hold.Unlock(t.Context()))
		require.NoError(t, <-granted)
	})
}

func TestInterruptedDetachedWaiterNamesNoHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		holder := open(t, server, nil)
		defer holder.Close()
		hold := lock(t, holder, "x")
		store := &losableStore{Store: hookstore.New(t, server, nil), lose: make(chan struct{})}
		opts, warnings := warningLog()
		c := orPanic(recipes.NewClient(store, &opts))
		defer c.Close()
		poll := func() recipes.Owner {
			_, err := pollX(t.Context(), c)
			held, ok := errors.AsType[*recipes.HeldError](err)
			require.True(t, ok, err)
			return held.Holder
		}
		require.Equal(t, hold.Owner(), poll())
		close(store.lose)
		for range 4 {
			require.Zero(t, poll())
		}
		require.ErrorContains(t, <-warnings, `the current state of lock "x" is unknown`)
	})
}

// A losableStore reports all watches as lost when lose is closed, and still serves requests.
type losableStore struct {
	*hookstore.Store
	lose  chan struct{}
	cause error // optional
}

func (s *losableStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	var reporting sync.WaitGroup
	defer reporting.Wait()
	current, stop := context.WithCancel(ctx)
	defer stop()
	reporting.Go(func() { _ = s.Store.Watch(current, scope, sink) })
	select {
	case <-s.lose:
		stop()
		reporting.Wait()
		for range 2 { // a driver reports each failed attempt
			sink(driver.Event{Type: driver.Lost, Err: cmp.Or(s.cause, errors.New("the member is not current"))})
			time.Sleep(time.Millisecond)
		}
	case <-ctx.Done():
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestDetachedWaiterAtTheFrontIsUnstarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t, memory.NewServer(), nil)
		defer c.Close()
		unstarted := func() bool { _, ok := orPanic(c.Inspect(t.Context(), "x")).Unstarted(); return ok }
		hold := lock(t, c, "x")
		_, err := pollX(t.Context(), c)
		require.ErrorIs(t, err, recipes.ErrHeld)
		require.False(t, unstarted())
		require.NoError(t, hold.Unlock(t.Context()))
		require.True(t, unstarted())
		time.Sleep(time.Millisecond)
		orPanic(pollX(t.Context(), c))
		require.False(t, unstarted())
	})
}
