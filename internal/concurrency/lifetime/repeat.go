package lifetime

import (
	"context"
	"time"
)

// Repeat calls f after delay, and again after each interval that f returns, until again is false or ctx is done. Unlike a loop,
// it needs no goroutine between the calls, which matters if thousands run at once. stop cancels f's context and waits for it.
func Repeat(ctx context.Context, delay time.Duration, f func(context.Context) (interval time.Duration, again bool)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var calls Group
	var timer *time.Timer
	timer = time.AfterFunc(time.Hour, func() { // it must not fire before the assignment
		if ctx.Err() != nil || !calls.Begin() {
			return
		}
		defer calls.End()
		if interval, again := f(ctx); again {
			timer.Reset(interval)
		}
	})
	timer.Reset(delay)
	return func() {
		cancel()
		<-calls.Close()
		timer.Stop()
	}
}
