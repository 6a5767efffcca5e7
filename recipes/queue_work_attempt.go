package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/concurrency/shutdown"
)

// stuckAfter is how long a handler may ignore the cancellation of its context before Work warns.
const stuckAfter = 10 * time.Second

var errHandlerExited = errors.New("the handler called runtime.Goexit")

// process calls the handler and settles the item. It may start the wait of next.
func (w *workPool[T]) process(item *Item[T], next *taker) {
	ctx, release := w.handlerContext(item)
	result := errHandlerExited
	defer func() {
		cause := context.Cause(ctx)
		release()
		if p := recover(); p != nil { // a panic uses an attempt even during a shutdown
			result, cause = WithOutput(fmt.Errorf("panic: %v", p), panicStack()), nil
		}
		w.finish(item, w.decide(item, result, cause), next)
	}()
	result = w.handler(ctx, item)
	_ = errors.Is(result, errHandlerExited) // unwrapping a typed nil pointer panics, which must happen here and not in decide
}

// handlerContext returns the context for an item's handler. Call release when the handler has returned.
func (w *workPool[T]) handlerContext(item *Item[T]) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(shutdown.With(item.Context(), w.taking))
	stopShutdown := context.AfterFunc(w.handling, func() { cancel(errShutdown) })
	stopTimeout := func() {}
	if w.opts.Timeout > 0 {
		ctx, stopTimeout = context.WithTimeout(ctx, w.opts.Timeout)
	}
	returned := make(chan struct{})
	stopWarning := context.AfterFunc(ctx, func() {
		select {
		case <-returned:
			return
		case <-time.After(stuckAfter):
		}
		if !item.settling() {
			w.queue.client.warn(ctx, slog.LevelWarn, "handler ignores cancellation",
				fmt.Errorf("item %s of queue %q is still being processed %v after it was canceled: %w",
					item.id, w.queue.name, stuckAfter, context.Cause(ctx)))
		}
		<-returned
	})
	return ctx, func() {
		if !stopWarning() {
			returned <- struct{}{}
		}
		stopShutdown()
		stopTimeout()
		cancel(nil)
	}
}

// panicStack returns the innermost calls of a panic that fit into Failure.Output. A deferred function must call it directly.
func panicStack() string {
	const recoveryFrames = 4 // runtime.Callers, panicStack, the deferred function, and panic
	callers := make([]uintptr, 50)
	frames := runtime.CallersFrames(callers[:runtime.Callers(recoveryFrames, callers)])
	var stack strings.Builder
	for f, more := frames.Next(); more && !strings.Contains(f.Function, "recipes.(*workPool["); f, more = frames.Next() {
		call := fmt.Sprintf("%s\n    %s:%d\n", f.Function, f.File, f.Line)
		if stack.Len()+len(call) > maxOutput {
			break
		}
		stack.WriteString(call)
	}
	return stack.String()
}

// decide returns the outcome of an attempt. cause is why the handler's context was canceled, or nil.
func (w *workPool[T]) decide(item *Item[T], result, cause error) WorkEvent {
	e := WorkEvent{Kind: WorkDone, ID: item.id, Attempt: item.Attempt(), Result: result}
	if result == nil {
		if errors.Is(cause, errShutdown) { // many handlers return nil when they are told to stop
			e.Kind = WorkPostponed
		}
		return e
	}
	if errors.Is(cause, context.DeadlineExceeded) && !errors.Is(cause, ErrLost) {
		e.Result = fmt.Errorf("timed out after %v: %w", w.opts.Timeout, result)
	}
	var output outputError
	if errors.As(result, &output) {
		e.Output = output.output
	}
	var later retryLaterError
	switch {
	case errors.As(result, new(noRetryError)):
		e.Kind = WorkDead
	case errors.As(result, &later), errors.Is(cause, errShutdown):
		e.Kind, e.Delay = WorkPostponed, later.delay
	case item.lastAttempt():
		e.Kind = WorkDead
	default:
		e.Kind, e.Delay = WorkFailed, max(w.opts.Backoff(e.Attempt), 0)
	}
	return e
}

// finish stores and reports the outcome of an attempt.
func (w *workPool[T]) finish(item *Item[T], e WorkEvent, next *taker) {
	byHandler := item.settling() // the calls below then only wait for that settlement
	e.Err = w.settle(item, func(ctx context.Context) error {
		switch e.Kind {
		case WorkDone:
			if w.taking.Err() == nil {
				return item.ackAndTake(ctx, next)
			}
			return item.Ack(ctx)
		case WorkPostponed:
			return item.postpone(ctx, e.Delay)
		default: // unlike the Error method, Sprint survives a nil pointer
			return item.requeue(ctx, e.Delay, &Failure{Error: fmt.Sprint(e.Result), Output: e.Output}, e.Kind == WorkDead)
		}
	})
	switch {
	case e.Err != nil:
		e.Kind, e.Delay = WorkUnsettled, 0
		w.notify(e)
	case !byHandler:
		if e.Kind != WorkDone && item.replaced.Load() {
			e.Kind, e.Delay = WorkReplaced, 0
		}
		w.notify(e)
	case e.Result != nil:
		w.queue.client.warn(w.taking, slog.LevelWarn, "handler failed after settling its item",
			fmt.Errorf("the handler failed after it had settled item %s of queue %q: %w", item.id, w.queue.name, e.Result))
	}
}

// settle calls write until the backend confirms it, the claim is lost, or a shutdown runs out of time.
func (w *workPool[T]) settle(item *Item[T], write func(context.Context) error) error {
	for backoff, stalled := (retry.Backoff{}), false; ; backoff.Wait(item.Context()) {
		ctx, cancel := context.WithTimeout(item.Context(), w.queue.client.opts.CloseTimeout)
		err := write(ctx)
		cancel()
		switch {
		case err == nil:
			if stalled {
				w.reportOutage(WorkEvent{Kind: WorkRecovered})
			}
			return nil
		case isFatal(err):
			w.stop(err)
			item.hold.unlockAsync() // the claim would block the item for as long as the client is open
			return err
		case errors.Is(err, ErrLost), w.handling.Err() != nil:
			return err
		}
		stalled = true
		w.reportOutage(WorkEvent{Kind: WorkUnavailable, ID: item.id, Attempt: item.Attempt(), Err: err})
	}
}
