// Package parallel runs the iterations of a loop with limited concurrency.
package parallel

import (
	"context"
	"sync"
	"sync/atomic"
)

// For calls f for each index from 0 to n-1, with at most limit calls at a time, and waits for them. limit must be
// positive. Calls start in the order of their indexes.
//
// After a call has failed, or once ctx is done, For cancels the running calls and starts no others. It returns the first
// error of f, or else the cause of ctx if it has skipped an index.
func For(ctx context.Context, n, limit int, f func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var next atomic.Int64
	var first atomic.Pointer[error]
	work := func() {
		for ctx.Err() == nil {
			i := int(next.Add(1) - 1)
			if i >= n {
				return
			}
			if err := f(ctx, i); err != nil {
				first.CompareAndSwap(nil, &err)
				cancel()
			}
		}
	}
	var workers sync.WaitGroup
	for range min(limit, n) - 1 {
		workers.Go(work)
	}
	work()
	workers.Wait()
	if err := first.Load(); err != nil {
		return *err
	}
	if next.Load() < int64(n) {
		return context.Cause(ctx)
	}
	return nil
}

// Each is like For, for a loop that must visit every element.
func Each[T any](all []T, limit int, f func(T)) {
	_ = For(context.Background(), len(all), limit, func(_ context.Context, i int) error { // nothing can fail
		f(all[i])
		return nil
	})
}
