package txstore

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

func TestCancelGrace(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		grace, deadline, request time.Duration
		elapsed                  time.Duration
		err                      error
	}{
		"no grace":                {0, 10 * ms, 50 * ms, 10 * ms, context.DeadlineExceeded},
		"finishes within grace":   {100 * ms, 10 * ms, 50 * ms, 50 * ms, nil},
		"interrupted after grace": {100 * ms, 10 * ms, 500 * ms, 110 * ms, context.DeadlineExceeded},
		"context is already done": {100 * ms, -ms, 50 * ms, 0, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &Store{backend: Backend{CancelGrace: tc.grace}, timeout: time.Minute}
				ctx, cancel := context.WithTimeout(t.Context(), tc.deadline)
				defer cancel()
				start := time.Now()
				require.ErrorIs(t, s.send(ctx, func(ctx context.Context) error { return retry.Sleep(ctx, tc.request) }), tc.err)
				require.Equal(t, tc.elapsed, time.Since(start))
			})
		})
	}
}

func TestSendAcceptsUncomparableContext(t *testing.T) {
	type tagged struct {
		context.Context
		_ []string
	}
	s := &Store{timeout: time.Minute}
	require.NoError(t, s.send(tagged{Context: t.Context()}, func(context.Context) error { return nil }))
}

func TestDetachedRenewalGetsTheNextConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{timeout: time.Minute, slots: newConnSlots(1)}
		request := func(ctx context.Context) error { return retry.Sleep(ctx, time.Second) }
		start := time.Now()
		var others sync.WaitGroup
		for range 10 {
			others.Go(func() { _ = s.send(t.Context(), request) })
		}
		synctest.Wait()
		require.NoError(t, s.send(inflight.WithRenewal(t.Context()), request))
		require.Equal(t, 2*time.Second, time.Since(start))
		others.Wait()
		require.Equal(t, 11*time.Second, time.Since(start), "one request at a time")
		require.Empty(t, s.slots.taken)
	})
}
