package recipes_test

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A lazyStore leaves the expiry of detached holds to its clients, as ZooKeeper does.
type lazyStore struct {
	*hookstore.Store
	readOnly bool
}

func (f faultTest) openLazy(readOnly bool) *recipes.Client {
	store := hookstore.New(f, f.server, &memory.Options{TTL: ttl})
	store.SharesSession = true
	c := noError(recipes.NewClient(lazyStore{store, readOnly}, quietWarnings))
	f.Cleanup(func() { _ = c.Close() })
	return c
}

func (s lazyStore) Extend(ctx context.Context, e driver.Entry, value []byte, _ time.Duration, sequence uint64) error {
	return s.Store.Extend(ctx, e, value, recipes.MaxDetachedDuration, sequence)
}

func (s lazyStore) Reap(ctx context.Context, wanted driver.Entry) (time.Duration, error) {
	entries, err := s.List(ctx, driver.Scope{Space: wanted.Queue.Space, Name: wanted.Queue.Name})
	for _, e := range entries {
		var meta struct{ Expires time.Time }
		_ = json.Unmarshal(e.Value, &meta)
		switch {
		case e.ID != wanted.ID:
			continue
		case meta.Expires.IsZero():
			return time.Second, nil
		case time.Until(meta.Expires) > 0:
			return time.Until(meta.Expires), nil
		case s.readOnly:
			return 0, driver.ErrDenied
		}
		_ = s.Remove(ctx, e)
	}
	if err == nil {
		err = driver.ErrGone
	}
	return 0, err
}

// leaveHold leaves a hold whose creator will not sweep.
func (f faultTest) leaveHold(name string, d time.Duration) recipes.HoldKey {
	c := f.openLazy(false)
	defer c.Close()
	return noError(c.AcquireDetached(f.Context(), name, d, nil)).Key
}

// enterForeign adds a waiter that never reaps.
func (f faultTest) enterForeign(value string) {
	session := noError(noError(memory.NewStore(f.server, &memory.Options{TTL: time.Hour})).Connect(f.Context()))
	f.Cleanup(func() { _ = session.Close(context.Background()) })
	_, _, err := session.Enter(f.Context(), driver.Queue{Space: driver.SpaceLock, Name: "x"}, []byte(value))
	require.NoError(f, err)
}

func TestWaiterReapsBehindOneThatDoesNot(t *testing.T) {
	for name, tc := range map[string]struct {
		value string
		left  int
	}{
		"foreign": {"kazoo", 2},
		"older":   {`{"kind":"mutex","v":2}`, 2},
		"current": {`{"kind":"mutex","v":3}`, 3},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				f.leaveHold("x", time.Minute)
				f.enterForeign(tc.value)
				locktest.Async(f.Context(), noError(f.openLazy(false).Mutex("x", nil)).Lock)
				time.Sleep(time.Minute - time.Second)
				require.Len(f, f.list(driver.SpaceLock), 3)
				time.Sleep(2 * time.Second)
				require.Len(f, f.list(driver.SpaceLock), tc.left)
			})
		})
	}
}

func TestReaderHidesAnOverdueHoldThatBlocksNobody(t *testing.T) {
	simulate(t, func(f faultTest) {
		key, reader := f.leaveHold("x", time.Minute), f.openLazy(true)
		watched := make(chan int, 100)
		go func() {
			for change, err := range reader.Watch(f.Context(), recipes.Filter{}) {
				if err == nil && change.Kind == recipes.ObjectChanged {
					watched <- len(change.Object.Entries)
				}
			}
		}()
		latest := 0
		requireShown := func(want int) {
			f.Helper()
			for synctest.Wait(); len(watched) > 0; {
				latest = <-watched
			}
			require.Equal(f, want, latest)
			require.Len(f, noError(reader.Inspect(f.Context(), "x")).Entries, want)
			require.Len(f, noError(reader.Objects(f.Context(), recipes.Filter{})), min(want, 1))
		}
		time.Sleep(time.Minute - time.Second)
		requireShown(1)
		time.Sleep(2 * time.Second)
		requireShown(0)
		noError(f.other.RenewDetached(f.Context(), key, time.Minute)) // its clock is behind
		requireShown(1)
		time.Sleep(2 * time.Minute)
		requireShown(0)
		f.enterForeign("kazoo")
		requireShown(2)
	})
}

func TestExpiredHoldsDoNotPileUp(t *testing.T) {
	t.Run("server", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			c := f.openLazy(false)
			for range 2 { // the sweeps stop in between
				noError(c.AcquireDetached(f.Context(), "order", 90*time.Second, nil))
				time.Sleep(80 * time.Second)
				require.Len(f, f.list(driver.SpaceLock), 1)
				time.Sleep(time.Hour)
				require.Empty(f, f.list(driver.SpaceLock))
			}
		})
	})
	t.Run("commands", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			for i := range 400 {
				f.leaveHold(fmt.Sprint("order/", i), time.Second)
				time.Sleep(time.Second)
			}
			require.Less(f, len(f.list(driver.SpaceLock)), 200)
		})
	})
}
