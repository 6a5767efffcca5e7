package recipes

import (
	"fmt"
	"log/slog"
	"time"
)

// NoRetry wraps the error of a [Queue.Work] handler, so that the item becomes a dead letter even if attempts remain. The
// result may be wrapped further. NoRetry returns nil if err is nil.
func NoRetry(err error) error {
	if err == nil {
		return nil
	}
	return noRetryError{err}
}

type noRetryError struct{ error }

func (e noRetryError) Unwrap() error { return e.error }

// RetryLater returns an error with which a [Queue.Work] handler postpones its item by delay, without using an attempt or
// recording a failure. The result may be wrapped. A negative delay counts as 0.
func RetryLater(delay time.Duration) error { return retryLaterError{max(delay, 0)} }

type retryLaterError struct{ delay time.Duration }

func (e retryLaterError) Error() string { return fmt.Sprintf("retry in %v", e.delay) }

// WithOutput wraps the error of a [Queue.Work] handler, so that output is stored as Failure.Output. It returns nil if err
// is nil.
func WithOutput(err error, output string) error {
	if err == nil {
		return nil
	}
	return outputError{err, output}
}

type outputError struct {
	error
	output string
}

func (e outputError) Unwrap() error { return e.error }

// A WorkEventKind identifies what a [WorkEvent] reports. Later versions may add kinds.
type WorkEventKind string

// The outcomes of an attempt. Each call of a handler is followed by one, unless the handler has settled the item itself.
const (
	WorkDone      WorkEventKind = "done"      // the item was acknowledged
	WorkFailed    WorkEventKind = "failed"    // the item will be retried after Delay
	WorkDead      WorkEventKind = "dead"      // the item became a dead letter
	WorkPostponed WorkEventKind = "postponed" // the item will be redelivered after Delay, and the attempt does not count
	WorkReplaced  WorkEventKind = "replaced"  // the attempt did not succeed, and a newer value is delivered instead; see PutOptions.Replace
	WorkUnsettled WorkEventKind = "unsettled" // the claim was lost or the outcome is unconfirmed, so the item may be redelivered
)

// The reports of an outage.
const (
	WorkUnavailable WorkEventKind = "unavailable" // Work keeps trying to take an item, or to settle the item ID; once per outage
	WorkRecovered   WorkEventKind = "recovered"   // the outage has ended
)

// A WorkEvent is the argument of WorkOptions.Notify.
type WorkEvent struct {
	Kind    WorkEventKind
	ID      string        // the item's ID; empty if the event concerns no item
	Attempt int           // see Item.Attempt
	Result  error         // what the handler returned, or its panic
	Output  string        // the stack trace of a panic, or the text from WithOutput
	Delay   time.Duration // for WorkFailed and WorkPostponed
	Err     error         // the cause of WorkUnsettled or WorkUnavailable
}

// warning returns what to report about e if there is no Notify, or nil.
func (e WorkEvent) warning(queue string) error {
	result := e.Result
	if e.Output != "" {
		result = fmt.Errorf("%w\n%s", result, tail(e.Output, maxOutput))
	}
	w := &Warning{Level: slog.LevelWarn}
	switch e.Kind {
	case WorkFailed:
		w.Level, w.Message = slog.LevelInfo, "work item will be retried"
		w.Err = fmt.Errorf("item %s of queue %q will be retried in %v: attempt %d failed: %w", e.ID, queue, e.Delay.Round(time.Millisecond), e.Attempt, result)
	case WorkDead:
		w.Level, w.Message = slog.LevelError, "work item became a dead letter"
		w.Err = fmt.Errorf("item %s of queue %q is now a dead letter: attempt %d failed: %w", e.ID, queue, e.Attempt, result)
	case WorkReplaced:
		w.Level, w.Message = slog.LevelInfo, "failed work item was replaced"
		w.Err = fmt.Errorf("item %s of queue %q was replaced by a newer value: attempt %d failed: %w", e.ID, queue, e.Attempt, result)
	case WorkUnsettled:
		w.Message, w.Err = "outcome of a work item is unconfirmed", fmt.Errorf("%w; the item may be delivered again", e.Err)
		if result != nil {
			w.Err = fmt.Errorf("%w; attempt %d failed: %w", e.Err, e.Attempt, result)
		}
	case WorkUnavailable:
		w.Message, w.Err = "worker cannot reach the backend", fmt.Errorf("%w; retrying", e.Err)
	default:
		return nil
	}
	return w
}
