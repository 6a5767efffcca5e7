package worker

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// latchCount is a latch's initial count. It exceeds the number of workers, so that they count down repeatedly.
const latchCount = 6

// A barrier stays set long enough for some waiters to arrive.
const (
	minBarrierTime = 100 * time.Millisecond
	maxBarrierTime = 600 * time.Millisecond
)

// setAndLift sets a barrier and lifts it after a while, even if another worker has set it too.
func (l *loop) setAndLift(ctx context.Context, b *recipes.Barrier) {
	l.pause(ctx, minPause, maxPause)
	e := history.Event{Kind: history.Barrier, Name: b.Name(), ID: history.Set}
	l.operation(ctx, e, func(ctx context.Context) (int64, error) { return 0, b.Set(ctx) })
	l.pause(ctx, minBarrierTime, maxBarrierTime)
	e.ID = history.Lift
	l.operation(ctx, e, func(ctx context.Context) (int64, error) { return 0, b.Lift(ctx) })
}

// awaitBarrier waits until a barrier is not set.
func (l *loop) awaitBarrier(ctx context.Context, b *recipes.Barrier) {
	l.pause(ctx, minPause, maxPause)
	e := history.Event{Kind: history.BarrierWait, Name: b.Name()}
	l.operation(ctx, e, func(ctx context.Context) (int64, error) { return 0, b.Wait(ctx) })
}

// countDown counts a latch down, and removes the latch once it is open.
func (l *loop) countDown(ctx context.Context, latch *recipes.Latch) {
	l.pause(ctx, minPause, maxPause)
	e := history.Event{Kind: history.Latch, Name: latch.Name(), ID: history.CountDown}
	left, counted := l.operation(ctx, e, func(ctx context.Context) (int64, error) {
		left, err := latch.CountDown(ctx)
		return int64(left), err
	})
	if counted && left == 0 {
		l.pause(ctx, minPause, maxPause)
		e.ID = history.Remove
		l.operation(ctx, e, func(ctx context.Context) (int64, error) { return 0, latch.Remove(ctx) })
	}
}

// awaitLatch waits until a latch is open.
func (l *loop) awaitLatch(ctx context.Context, latch *recipes.Latch) {
	l.pause(ctx, minPause, maxPause)
	e := history.Event{Kind: history.LatchWait, Name: latch.Name()}
	l.operation(ctx, e, func(ctx context.Context) (int64, error) { return 0, latch.Wait(ctx) })
}
