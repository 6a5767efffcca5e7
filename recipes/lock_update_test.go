package recipes_test

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// An updateFate decides what happens to one update. apply sends it to the store.
type updateFate func(ctx context.Context, apply func() error) error

func updateConfirmed(_ context.Context, apply func() error) error { return apply() }
func updateDenied(context.Context, func() error) error            { return driver.ErrDenied }
func updateRefused(context.Context, func() error) error           { return driver.ErrRefused }

func updateLost(ctx context.Context, _ func() error) error {
	<-ctx.Done()
	return ctx.Err()
}

func updateUnanswered(ctx context.Context, apply func() error) error {
	if err := apply(); err != nil {
		return err
	}
	return updateLost(ctx, nil)
}

// An updateScript is a store whose next updates and listings a test controls, with two clients of one lock.
type updateScript struct {
	driver.Store
	t         *testing.T
	fates     chan updateFate
	afterList chan func()

	own, other *recipes.RWMutex // only own uses the script
	observer   *recipes.Client
}

func runUpdateScript(t *testing.T, test func(*testing.T, *updateScript)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		store, err := memory.NewStore(server, nil)
		require.NoError(t, err)
		s := &updateScript{Store: store, t: t, fates: make(chan updateFate, 3), afterList: make(chan func(), 1)}
		client, err := recipes.NewClient(s, nil)
		require.NoError(t, err)
		defer client.Close()
		s.observer, err = memory.Open(server, nil)
		require.NoError(t, err)
		defer s.observer.Close()
		s.own, err = client.RWMutex("a", nil)
		require.NoError(t, err)
		s.other, err = s.observer.RWMutex("a", nil)
		require.NoError(t, err)
		test(t, s)
		require.Empty(t, s.fates, "expected more updates")
	})
}

func (s *updateScript) Connect(ctx context.Context) (driver.Session, error) {
	session, err := s.Store.Connect(ctx)
	return updateScriptSession{session, s}, err
}

func (s *updateScript) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := s.Store.List(ctx, scope)
	if scope.Space == driver.SpaceLock && !scope.First && len(s.afterList) > 0 {
		(<-s.afterList)()
	}
	return entries, err
}

type updateScriptSession struct {
	driver.Session
	script *updateScript
}

func (s updateScriptSession) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	fate := updateConfirmed
	if len(s.script.fates) > 0 {
		fate = <-s.script.fates
	}
	err := fate(ctx, func() (err error) {
		own, err = s.Session.Update(ctx, own, value)
		return err
	})
	return own, err
}

// next sets the fates of the next updates, and returns a context that expires soon.
func (s *updateScript) next(fates ...updateFate) context.Context {
	for _, fate := range fates {
		s.fates <- fate
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Millisecond)
	s.t.Cleanup(cancel)
	return ctx
}

func (s *updateScript) acquire(lock func(context.Context) (*recipes.Hold, error)) *recipes.Hold {
	s.t.Helper()
	hold, err := lock(s.t.Context())
	require.NoError(s.t, err)
	return hold
}

func (s *updateScript) inspect() recipes.Object {
	s.t.Helper()
	lock, err := s.observer.Inspect(s.t.Context(), "a")
	require.NoError(s.t, err)
	return lock
}

func TestPublishKeepsUnconfirmedDowngrade(t *testing.T) {
	t.Parallel()
	runUpdateScript(t, func(t *testing.T, s *updateScript) {
		hold := s.acquire(s.own.Lock)
		require.ErrorIs(t, s.own.Downgrade(s.next(updateUnanswered), hold), recipes.ErrUnavailable)
		reader := s.acquire(s.other.TryRLock)
		require.ErrorIs(t, hold.Publish(s.next(updateDenied), 1), recipes.ErrDenied)
		require.NoError(t, hold.Publish(t.Context(), 2))

		asked := make(chan error, 1)
		go func() { asked <- s.observer.Ask(t.Context(), "a", "deploy") }()
		<-hold.Asked()
		require.NoError(t, hold.Unlock(t.Context()))
		synctest.Wait()
		require.Empty(t, asked, "the reader still holds the lock")
		<-reader.Asked()
		require.NoError(t, reader.Unlock(t.Context()))
		require.NoError(t, <-asked)
	})
}

func TestFailedUpgradeIsRolledBack(t *testing.T) {
	t.Parallel()
	for name, fates := range map[string][]updateFate{
		"start unanswered":    {updateUnanswered},
		"start lost":          {updateLost},
		"rollback unanswered": {updateConfirmed, updateUnanswered},
		"rollback lost":       {updateConfirmed, updateLost},
		"rollback refused":    {updateConfirmed, updateRefused, updateRefused},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runUpdateScript(t, func(t *testing.T, s *updateScript) {
				hold := s.acquire(s.own.RLock)
				s.acquire(s.other.RLock)
				require.ErrorIs(t, s.own.Upgrade(s.next(fates...), hold), recipes.ErrUnavailable)
				time.Sleep(time.Minute)
				s.acquire(s.other.TryRLock)
				require.Equal(t, 3, s.inspect().Holding)
			})
		})
	}
}

func TestDowngradeKeepsUnconfirmedValue(t *testing.T) {
	t.Parallel()
	runUpdateScript(t, func(t *testing.T, s *updateScript) {
		hold := s.acquire(s.own.Lock)
		require.NoError(t, hold.Publish(t.Context(), 1))
		require.ErrorIs(t, hold.Publish(s.next(updateUnanswered), 2), recipes.ErrUnavailable)
		require.NoError(t, s.own.Downgrade(t.Context(), hold))
		require.Equal(t, "2", string(s.inspect().Entries[0].Published))
	})
}

func TestRejectedUpdateIsNotRepeated(t *testing.T) {
	t.Parallel()
	runUpdateScript(t, func(t *testing.T, s *updateScript) {
		hold := s.acquire(s.own.Lock)
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, s.own.Downgrade(canceled, hold), context.Canceled)
		require.ErrorIs(t, s.own.Downgrade(s.next(updateDenied), hold), recipes.ErrDenied)
		require.NoError(t, hold.Publish(t.Context(), 1))
		_, err := s.other.TryRLock(t.Context())
		require.ErrorIs(t, err, recipes.ErrHeld)
	})
}

func TestAcquisitionIsRecordedAfterLostUpdate(t *testing.T) {
	t.Parallel()
	runUpdateScript(t, func(t *testing.T, s *updateScript) {
		first := s.acquire(s.other.Lock)
		time.AfterFunc(time.Minute, func() { _ = first.Unlock(t.Context()) })
		hold := s.acquire(s.own.Lock)
		granted := time.Now()
		require.ErrorIs(t, hold.Publish(s.next(updateLost), 1), recipes.ErrUnavailable)
		time.Sleep(time.Second)
		require.WithinDuration(t, granted, s.inspect().HeldSince, 0)
	})
}

func TestDowngradeWaitsForUpgrade(t *testing.T) {
	t.Parallel()
	runUpdateScript(t, func(t *testing.T, s *updateScript) {
		hold := s.acquire(s.own.RLock)
		var wg sync.WaitGroup
		var downgradeErr, readErr error
		s.afterList <- func() { // Upgrade has found no other reader
			wg.Go(func() {
				downgradeErr = s.own.Downgrade(t.Context(), hold)
				_, readErr = s.other.TryRLock(t.Context())
			})
			synctest.Wait()
		}
		require.NoError(t, s.own.Upgrade(t.Context(), hold))
		wg.Wait()
		require.NoError(t, downgradeErr)
		require.NoError(t, readErr)
		require.ErrorIs(t, s.own.Upgrade(t.Context(), hold), recipes.ErrHeld, "another reader holds the lock")
	})
}

func TestFailedUpgradeDoesNotUndoAnother(t *testing.T) {
	t.Parallel()
	runUpdateScript(t, func(t *testing.T, s *updateScript) {
		hold, reader := s.acquire(s.own.RLock), s.acquire(s.other.RLock)
		second := make(chan error, 1)
		s.afterList <- func() { // the first Upgrade has found the other reader
			require.NoError(t, reader.Unlock(t.Context()))
			go func() { second <- s.own.Upgrade(t.Context(), hold) }()
			synctest.Wait()
		}
		require.ErrorIs(t, s.own.Upgrade(t.Context(), hold), recipes.ErrHeld)
		require.NoError(t, <-second)
		_, err := s.other.TryRLock(t.Context())
		require.ErrorIs(t, err, recipes.ErrHeld)
	})
}

func TestPendingRollbackSparesLaterUpgrade(t *testing.T) {
	t.Parallel()
	runUpdateScript(t, func(t *testing.T, s *updateScript) {
		hold := s.acquire(s.own.RLock)
		require.ErrorIs(t, s.own.Upgrade(s.next(updateUnanswered, updateRefused), hold), recipes.ErrUnavailable)
		synctest.Wait()
		require.NoError(t, s.own.Upgrade(t.Context(), hold))
		time.Sleep(time.Minute)
		_, err := s.other.TryRLock(t.Context())
		require.ErrorIs(t, err, recipes.ErrHeld)
	})
}

func TestUpdateErrorsNameTheCause(t *testing.T) {
	t.Parallel()
	runUpdateScript(t, func(t *testing.T, s *updateScript) {
		hold := s.acquire(s.own.Lock)
		err := hold.Publish(s.next(func(ctx context.Context, _ func() error) error {
			<-ctx.Done()
			return io.EOF
		}), 1)
		for _, want := range []error{recipes.ErrUnavailable, context.DeadlineExceeded, io.EOF} {
			require.ErrorIs(t, err, want)
		}

		require.NoError(t, s.observer.Break(t.Context(), "a", s.inspect().Entries[0], "stuck"))
		var lost *recipes.LostError
		require.ErrorAs(t, hold.Publish(t.Context(), 2), &lost)
		require.Equal(t, recipes.LostBroken, lost.Reason)
		require.Equal(t, "stuck", lost.Why)
	})
}
