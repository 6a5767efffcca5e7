package txstore

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

// lookupOps is a pool with one connection, which a read occupies.
type lookupOps struct {
	EnqueueOps
	exhausted atomic.Bool
	reads     atomic.Int64
}

func (o *lookupOps) PoolExhausted() bool { return o.exhausted.Load() }

// read returns a function that takes d, and returns the number of reads so far.
func (o *lookupOps) read(d time.Duration, err error) func(context.Context) (int64, error) {
	return func(context.Context) (int64, error) {
		o.exhausted.Store(true)
		defer o.exhausted.Store(false)
		time.Sleep(d)
		return o.reads.Add(1), err
	}
}

func TestLookupDecidesItsTimeLimitWhenTheReadStarts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ops := &lookupOps{}
		e := &enqueuer{store: &Store{}, ops: ops}
		defer e.store.tasks.Stop()
		var l lookup[int64]
		expect := func(readTime, wantWait time.Duration, want int64, wantFresh bool) {
			t.Helper()
			start := time.Now()
			value, fresh, err := l.refresh(t.Context(), e, ops.read(readTime, nil))
			require.NoError(t, err)
			require.Equal(t, []any{wantWait, want, wantFresh}, []any{time.Since(start), value, fresh})
		}
		expect(lookupWait/2, lookupWait/2, 1, true)

		// The first caller leaves. The second joins its read, although that read has exhausted the pool.
		ctx, cancel := context.WithTimeout(t.Context(), lookupWait/4)
		defer cancel()
		_, _, err := l.refresh(ctx, e, ops.read(2*lookupWait, nil))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		expect(0, 3*lookupWait/4, 1, false)
		expect(0, 0, 1, false)
		time.Sleep(2 * lookupWait)
		require.EqualValues(t, 2, l.last(), "a late result serves later callers")

		_, _, err = l.refresh(t.Context(), e, ops.read(0, context.DeadlineExceeded))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		ops.exhausted.Store(true)
		expect(lookupWait/2, 0, 2, false)

		e.store.tasks.Stop()
		ops.exhausted.Store(true)
		_, _, err = l.refresh(t.Context(), e, ops.read(0, nil))
		require.ErrorIs(t, err, driver.ErrClosed)
		require.EqualValues(t, 4, ops.reads.Load())
	})
}
