package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// Work takes items and calls handler for each of them, until ctx is done. It keeps running through outages and lost
// sessions, and reports them as described for WorkOptions.Notify. A nil opts selects the defaults.
//
// The handler's result settles the item, unless the handler has done that itself:
//
//   - nil acknowledges the item, even after WorkOptions.Timeout.
//   - An error or a panic is recorded as a [Failure], and the item is retried after WorkOptions.Backoff. After
//     QueueOptions.MaxAttempts attempts, the item becomes a dead letter.
//   - An error from [NoRetry] makes the item a dead letter immediately.
//   - An error from [RetryLater] postpones the item without using an attempt.
//
// The handler's context has the values of ctx. It is canceled after WorkOptions.Timeout, and before the item can be
// delivered to another worker. Work cannot stop a handler that ignores the cancellation: it warns, and keeps waiting.
//
// To shut down gracefully, cancel ctx, wait for Work to return, and close the client. Running handlers get
// WorkOptions.ShutdownTimeout to finish, and their contexts are then canceled. Such a handler may have stopped early, so its
// item is redelivered immediately, even if it returns nil, and the attempt does not count. During an outage, Work waits at
// most ClientOptions.CloseTimeout longer for the backend to confirm the outcomes.
//
// Work returns after all of its handlers, with an error that matches the cause of ctx. It stops earlier only on an error
// that retrying cannot fix: [ErrInvalid], [ErrDenied], [ErrSessionFull] or [ErrClosed]. With WorkOptions.Drain, it also
// returns nil once the queue is empty, or [ErrDeadLetters] or [ErrPaused].
func (q *Queue[T]) Work(ctx context.Context, handler func(ctx context.Context, item *Item[T]) error, opts *WorkOptions) error {
	o, err := opts.withDefaults()
	if err != nil {
		return err
	}
	if handler == nil {
		return &InvalidError{Field: "handler", Problem: "is nil"}
	}
	w := &workPool[T]{queue: q, handler: handler, opts: o}
	if err := w.run(ctx); !errors.Is(err, ErrDrained) {
		return err
	}
	return nil
}

// errShutdown is the cause with which a shutdown cancels a handler's context.
var errShutdown = fmt.Errorf("the worker is shutting down: %w", context.Canceled)

// A workPool is one call of Work. Each of its slots is a goroutine that takes, handles and settles one item at a time.
type workPool[T any] struct {
	queue   *Queue[T]
	handler func(context.Context, *Item[T]) error
	opts    WorkOptions

	taking   context.Context // canceled with the result of Work
	stop     context.CancelCauseFunc
	handling context.Context // canceled ShutdownTimeout after taking
	slots    sync.WaitGroup

	outageMu sync.Mutex // orders the reports of outages
	outage   atomic.Bool
}

func (w *workPool[T]) run(ctx context.Context) error {
	w.taking, w.stop = context.WithCancelCause(ctx)
	handling, abort := context.WithCancel(context.Background())
	w.handling = handling
	for range w.opts.Concurrency {
		w.startSlot(newTaker(w.opts.Drain))
	}
	<-w.taking.Done()
	var timer sync.WaitGroup
	timer.Go(func() {
		_ = retry.Sleep(handling, w.opts.ShutdownTimeout)
		abort()
	})
	w.slots.Wait()
	abort()
	timer.Wait()
	return context.Cause(w.taking)
}

func (w *workPool[T]) startSlot(next *taker) { w.slots.Go(func() { w.runSlot(next) }) }

func (w *workPool[T]) runSlot(next *taker) {
	more := func() bool { return w.taking.Err() == nil || next.added } // an acknowledgment may have taken an item
	defer func() {
		if more() { // the handler called runtime.Goexit
			w.startSlot(next)
		}
	}()
	for backoff := (retry.Backoff{}); more(); {
		current := next
		next = newTaker(w.opts.Drain)
		switch item, err := w.queue.traceTake(w.taking, current); {
		case err == nil && w.taking.Err() != nil:
			if err := w.settle(item, item.Release); err != nil {
				w.queue.client.warn(w.taking, slog.LevelWarn, "cannot return a work item", err)
			}
		case err == nil:
			backoff.Reset()
			w.reportOutage(WorkEvent{Kind: WorkRecovered})
			w.process(item, next)
		case w.taking.Err() != nil:
		case isFatal(err):
			w.stop(err)
		default:
			w.reportOutage(WorkEvent{Kind: WorkUnavailable, Err: err})
			w.reconnect(&backoff)
		}
	}
}

// isFatal reports whether an error from taking or settling an item ends Work.
func isFatal(err error) bool { return !Retryable(err) || errors.Is(err, ErrDenied) }

// reconnect backs off, and waits for a new session if the client has none. Take would open one too, but does not reveal
// the end of an outage while the queue is empty.
func (w *workPool[T]) reconnect(backoff *retry.Backoff) {
	c := w.queue.client
	lost := c.sessions.live() == nil
	for backoff.Wait(w.taking); lost && w.taking.Err() == nil; backoff.Wait(w.taking) {
		switch err := c.Connect(w.taking); {
		case err == nil:
			w.reportOutage(WorkEvent{Kind: WorkRecovered})
			return
		case isFatal(err): // the next Take returns it
			return
		}
	}
}

// reportOutage reports the start or the end of an outage, unless another slot has done so.
func (w *workPool[T]) reportOutage(e WorkEvent) {
	down := e.Kind == WorkUnavailable
	if w.outage.Load() == down {
		return
	}
	w.outageMu.Lock()
	defer w.outageMu.Unlock()
	if w.outage.Swap(down) != down {
		w.notify(e)
	}
}

func (w *workPool[T]) notify(e WorkEvent) {
	if w.opts.Notify != nil {
		w.opts.Notify(e)
	} else if err := e.warning(w.queue.name); err != nil {
		w.queue.client.Warn(w.taking, err)
	}
}
