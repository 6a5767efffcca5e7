package worker

import (
	"context"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// Loops with quick operations pause between them, so that they don't slow down the other workloads.
const (
	minPause = 50 * time.Millisecond
	maxPause = 300 * time.Millisecond
)

// increment adds a random amount to a counter.
func (l *loop) increment(ctx context.Context, c *recipes.Counter) {
	l.pause(ctx, minPause, maxPause)
	n := 1 + l.rand.IntN(9)
	e := history.Event{Kind: history.Counter, Name: c.Name(), N: n}
	l.operation(ctx, e, func(ctx context.Context) (int64, error) { return c.Add(ctx, int64(n)) })
}

// operation runs and records a call that holds nothing afterward. It returns the value and whether the call succeeded.
func (l *loop) operation(ctx context.Context, e history.Event, do func(ctx context.Context) (value int64, err error)) (int64, bool) {
	e, waitCtx, cancel := l.begin(ctx, e)
	defer cancel()
	value, err := do(waitCtx)
	if err != nil {
		l.recordFailure(ctx, e, err)
		return 0, false
	}
	e.Type, e.Value = history.Granted, value
	l.log.Add(e)
	return value, true
}

// All workers derive a Once's key from the current time, so they use the same key concurrently. Results are kept for
// much longer than a call takes.
const (
	onceEvery = 500 * time.Millisecond
	onceKeep  = 200
)

// doOnce calls Once.Do. The result identifies the operation that ran the function.
func (l *loop) doOnce(ctx context.Context, once *recipes.Once[string]) {
	l.pause(ctx, minPause, maxPause)
	key := fmt.Sprint(int64(l.log.Now() / onceEvery))
	e, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Once, Name: once.Name()})
	defer cancel()
	result, err := once.Do(waitCtx, key, func(ctx context.Context, _ *recipes.Hold) (string, error) {
		ran := e
		ran.Type, ran.ID = history.Ran, key
		l.log.Add(ran)
		l.work(ctx)
		return fmt.Sprintf("%s/%d", l.config.Proc, e.Op), nil
	})
	if err != nil {
		l.recordFailure(ctx, e, err)
		return
	}
	e.Type, e.ID = history.Granted, key+" "+result
	l.log.Add(e)
}
