package worker

import (
	"context"
	"fmt"
	"sync/atomic"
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

// All workers derive a Once's key from the current time, so they use the same key concurrently.
const onceEvery = 500 * time.Millisecond

func onceOptions(name string) *recipes.OnceOptions {
	if name == history.AgedOnce {
		return &recipes.OnceOptions{Retention: history.OnceRetention}
	}
	return nil
}

// doOnce calls Once.Do. The result identifies the operation that ran the function.
func (l *loop) doOnce(ctx context.Context, once *recipes.Once[string]) {
	l.pause(ctx, minPause, maxPause)
	at := l.log.Now()
	if once.Name() == history.AgedOnce && l.oneIn(4) { // a late retry, which may race with the expiry
		at -= time.Duration(l.rand.Int64N(int64(history.OnceRetention * 3 / 2)))
	}
	key := fmt.Sprint(int64(at / onceEvery))
	e, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Once, Name: once.Name()})
	defer cancel()
	var recorded atomic.Bool
	result, err := once.Do(waitCtx, key, func(held context.Context, hold *recipes.Hold) (string, error) {
		work := func(held context.Context) {
			ran := e
			ran.Type, ran.ID, ran.IDs = history.Ran, key, []string{hold.SessionID()}
			l.log.Add(ran)
			l.pollSession(ctx, hold.SessionID(), time.Now().Add(history.OnceRetention), &recorded)
			l.work(held)
		}
		result := fmt.Sprintf("%s/%d", l.config.Proc, e.Op)
		if once.Name() != history.AgedOnce {
			return result, l.underLock(held, work)
		}
		work(held)
		return result, nil
	})
	if err != nil {
		l.recordFailure(ctx, e, err)
		return
	}
	recorded.Store(true)
	e.Type, e.ID = history.Granted, key+" "+result
	l.log.Add(e)
}

// pollSession records an Ended event if a session ends before the deadline, and before stop is set. A hold's context
// would not do, because a Once keeps its lock after a failed call.
func (l *loop) pollSession(ctx context.Context, id string, deadline time.Time, stop *atomic.Bool) {
	switch {
	case ctx.Err() != nil || l.client.SessionID() != id:
		l.log.Add(history.Event{Type: history.Ended, ID: id})
	case !stop.Load() && time.Now().Before(deadline):
		time.AfterFunc(20*time.Millisecond, func() { l.pollSession(ctx, id, deadline, stop) })
	}
}
