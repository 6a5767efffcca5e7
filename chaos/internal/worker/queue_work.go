package worker

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// consumeWithWork is like n calls of consume that acknowledge their items. It uses Queue.Work, which can do that in the
// request for the next item. It returns the number of items.
func (l *loop) consumeWithWork(ctx context.Context, q *recipes.Queue[int], n int) (handled int) {
	waiting, cancel := l.limitWait(ctx, takeTimeout)
	defer cancel()
	var current, next history.Event // next has no Op after the last item
	call := func() {
		next = history.Event{Loop: l.name, Op: l.ops.Add(1), Kind: history.Queue, Name: q.Name(), Type: history.Called}
		if handled > 0 {
			next.Via = history.ViaAck
		}
		l.log.Add(next)
	}
	stopRecording := func() {}
	var grace time.Duration
	if !l.config.ExactClocks { // a real process can be paused for longer than the default, and the history has no postponed items
		grace = time.Hour
	}
	call()
	err := q.Work(waiting, func(work context.Context, item *recipes.Item[int]) error {
		current, next = describeItem(next, item), history.Event{}
		stopRecording = l.recordGrant(item.Context(), current)
		stopWatching := l.watchShutdown(waiting, work)
		if l.oneIn(4) {
			brief, cancel := context.WithTimeout(work, time.Second) // even a slow release then ends within the grace period
			_ = l.underLock(brief, l.work)                          // the item is acknowledged either way
			cancel()
		} else {
			l.work(work)
		}
		stopWatching()
		current.Type, current.Value = history.Release, Acknowledged
		l.log.Add(current)
		handled++
		if handled == n || waiting.Err() != nil {
			cancel()
		} else {
			call()
		}
		return nil
	}, &recipes.WorkOptions{ShutdownTimeout: grace, Notify: func(e recipes.WorkEvent) {
		if e.Kind != recipes.WorkDone && e.Kind != recipes.WorkUnsettled {
			return
		}
		current.Type = history.Released
		if e.Err != nil {
			current.Err = l.errorText(e.Err)
		}
		l.log.Add(current)
		stopRecording()
	}})
	if next.Op != 0 {
		l.recordFailure(ctx, next, err)
	}
	return handled
}
