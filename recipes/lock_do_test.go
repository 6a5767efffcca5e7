package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestTryDo(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"Mutex", "RWMutex", "RLocker", "Semaphore", "Multi", "LeaseMutex", "UnfencedMutex"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link := &memory.Link{}
				client, err := memory.Open(memory.NewServer(), &memory.Options{Link: link})
				require.NoError(t, err)
				defer client.Close()
				leases, err := memory.OpenLeases(&memory.LeaseServer{}, &memory.LeaseOptions{Link: link})
				require.NoError(t, err)
				defer func() { require.NoError(t, leases.Close()) }()
				mutex, _ := client.Mutex("a", nil)
				rw, _ := client.RWMutex("b", nil)
				semaphore, _ := client.Semaphore("c", 2, nil)
				multi, _ := recipes.NewMulti(map[string]recipes.Locker[*recipes.Hold]{"a": mutex, "b": rw})
				lease, _ := leases.Mutex("d", nil)
				unfenced, _ := (*recipes.UnfencedClient)(leases).Mutex("d", nil)
				map[string]func(){
					"Mutex":         func() { checkTryDo(t, link, mutex, mutex) },
					"RWMutex":       func() { checkTryDo(t, link, rw, rw.RLocker()) },
					"RLocker":       func() { checkTryDo(t, link, rw.RLocker(), rw) },
					"Semaphore":     func() { checkTryDo(t, link, semaphore, semaphore.Locker(2)) },
					"Multi":         func() { checkTryDo(t, link, multi, rw) },
					"LeaseMutex":    func() { checkTryDo(t, link, lease, lease) },
					"UnfencedMutex": func() { checkTryDo(t, link, unfenced, lease) },
				}[kind]()
			})
		})
	}
}

// checkTryDo tests a lock that rival excludes.
func checkTryDo[H recipes.Held](t *testing.T, link *memory.Link, lock recipes.Locker[H], rival recipes.Locker[*recipes.Hold]) {
	const maxWait = 2 * time.Second
	ctx, runs := t.Context(), 0
	work := func(ctx context.Context, _ H) error {
		runs++
		return retry.Sleep(ctx, 2*maxWait)
	}
	expectFailure := func(wait time.Duration, want, not error) {
		t.Helper()
		start := time.Now()
		err := recipes.TryDo(ctx, lock, wait, work)
		require.ErrorIs(t, err, want)
		require.NotErrorIs(t, err, not)
		require.Equal(t, max(wait, 0), time.Since(start))
	}
	hold, err := rival.Lock(ctx)
	require.NoError(t, err)
	for _, wait := range []time.Duration{-1, 0, maxWait} {
		expectFailure(wait, recipes.ErrHeld, recipes.ErrUnavailable)
	}
	time.AfterFunc(maxWait/4, func() { _ = hold.Unlock(ctx) })
	require.NoError(t, recipes.TryDo(ctx, lock, maxWait, work))
	require.NoError(t, recipes.TryDo(ctx, lock, 0, work))
	require.NoError(t, recipes.Do(ctx, lock, work))

	short, cancel := context.WithTimeout(ctx, maxWait/2)
	defer cancel()
	require.ErrorIs(t, recipes.TryDo(short, lock, maxWait, work), context.Canceled, "ctx still limits the work")

	link.StallBoth()
	defer link.Resume()
	expectFailure(maxWait, recipes.ErrUnavailable, recipes.ErrHeld)
	require.Equal(t, 4, runs)
}
