package recipes_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

var errNoSpace = fmt.Errorf("%w: out of space", driver.ErrRefused)

// A fullStore refuses everything that needs space, including sessions, as etcd does.
type fullStore struct {
	driver.Store
	driver.Detacher
	evicter driver.Session
}

func (fullStore) Connect(context.Context) (driver.Session, error) { return nil, errNoSpace }

func (fullStore) Extend(context.Context, driver.Entry, []byte, time.Duration, uint64) error {
	return errNoSpace
}

func (s fullStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	if value != nil {
		return driver.Entry{}, errNoSpace
	}
	return s.Store.Swap(ctx, old, nil)
}

func (s fullStore) Evict(ctx context.Context, e driver.Entry) error { return s.evicter.Leave(ctx, e) }

// openFull returns a client of a fullStore, and a context that collects its warnings.
func (f faultTest) openFull() (_ *recipes.Client, _ context.Context, warnings *[]error) {
	store := hookstore.New(f.T, f.server, nil)
	evicter := noError(store.Connect(f.Context()))
	c := noError(recipes.NewClient(fullStore{store, store, evicter}, nil))
	f.Cleanup(func() {
		require.NoError(f, evicter.Close(context.Background()))
		require.NoError(f, c.Close())
	})
	warnings = new([]error)
	return c, recipes.WithWarnings(f.Context(), func(err error) { *warnings = append(*warnings, err) }), warnings
}

func TestBreakOnAFullStore(t *testing.T) {
	for name, acquire := range map[string]func(faultTest) *recipes.Hold{
		"holder":        func(f faultTest) *recipes.Hold { return noError(noError(f.client.Mutex("x", nil)).Lock(f.Context())) },
		"attached work": func(f faultTest) *recipes.Hold { return attach(f, f.client, acquireX(f, time.Hour, nil)) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				hold, unrelated := acquire(f), noError(noError(f.client.Mutex("y", nil)).Lock(f.Context()))
				operator, ctx, warnings := f.openFull()
				err := operator.Break(ctx, "x", f.entries("x")[0], "hung")
				require.ErrorIs(f, err, recipes.ErrNotNotified)
				require.ErrorContains(f, err, "out of space")
				time.Sleep(ttl)
				require.NoError(f, hold.Context().Err())

				require.NoError(f, operator.BreakNow(ctx, "x", f.entries("x")[0], "hung"))
				require.Empty(f, f.entries("x"))
				require.Len(f, *warnings, 1)
				require.ErrorContains(f, (*warnings)[0], "audit entry")
				require.ErrorContains(f, (*warnings)[0], "out of space")

				time.Sleep(ttl / 2)
				require.ErrorIs(f, context.Cause(hold.Context()), recipes.ErrLost)
				require.NoError(f, unrelated.Unlock(f.Context()))
			})
		})
	}
}

func TestUnfreezeOnAFullStore(t *testing.T) {
	simulate(t, func(f faultTest) {
		noError(f.client.Freeze(f.Context(), "x", nil))
		noError(f.client.Freeze(f.Context(), "y", nil))
		operator, ctx, warnings := f.openFull()
		_, err := operator.Unfreeze(ctx, "x", "")
		require.ErrorContains(f, err, "free some space first")
		require.Len(f, noError(f.client.Freezes(f.Context())), 2)

		noError(f.client.Unfreeze(f.Context(), "y", ""))
		acquired := make(chan error)
		go func() {
			_, err := noError(f.client.Mutex("x", nil)).Lock(f.Context())
			acquired <- err
		}()
		time.Sleep(ttl)
		require.NotNil(f, noError(operator.Unfreeze(ctx, "x", "")))
		require.Len(f, *warnings, 1, "the audit entry")
		require.NoError(f, <-acquired)
	})
}

// A reportingStore has one session, whose entries are all gone once the test has set gone.
type reportingStore struct {
	driver.Store
	session *reportingSession
}

type reportingSession struct {
	driver.Session
	report func(driver.Entry)
	gone   atomic.Bool
}

func (s reportingStore) Connect(ctx context.Context) (_ driver.Session, err error) {
	s.session.Session, err = s.Store.Connect(ctx)
	return s.session, err
}

func (s *reportingSession) OnRemoval(report func(driver.Entry)) { s.report = report }
func (s *reportingSession) Watches(driver.Entry) bool           { return !s.gone.Load() }

func (s *reportingSession) Verify(_ context.Context, own []driver.Entry) ([]bool, error) {
	return slices.Repeat([]bool{s.gone.Load()}, len(own)), nil
}

func TestReportedRemovalEndsTheHoldAtOnce(t *testing.T) {
	simulate(t, func(f faultTest) {
		session := &reportingSession{}
		c := noError(recipes.NewClient(reportingStore{f.store, session}, nil))
		defer c.Close()
		hold := noError(noError(c.Mutex("x", nil)).Lock(f.Context()))
		time.Sleep(ttl + time.Millisecond)
		own, renewals := f.list(driver.SpaceLock)[0], f.store.Sent("Renew", "")
		session.report(driver.Entry{Queue: own.Queue, ID: "released"})
		synctest.Wait()
		require.Equal(f, renewals, f.store.Sent("Renew", ""))

		f.removeEntry(own)
		session.gone.Store(true)
		session.report(own)
		synctest.Wait()
		locktest.RequireLost(f, context.Cause(hold.Context()), recipes.LostBroken)
	})
}
