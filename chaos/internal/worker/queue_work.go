package worker

import (
	"context"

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
	call()
	err := q.Work(waiting, func(work context.Context, item *recipes.Item[int]) error {
		current, next = describeItem(next, item), history.Event{}
		stopRecording = l.recordGrant(item.Context(), current)
		stopWatching := l.watchShutdown(waiting, work)
		if l.oneIn(4) {
			_ = l.underLock(work, l.work) // the item is acknowledged either way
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
	}, &recipes.WorkOptions{Notify: func(e recipes.WorkEvent) {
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
