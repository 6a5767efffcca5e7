package detach

import (
	"context"
	"sync"
	"time"
)

// WithTimeout is like [context.WithTimeout], for a release or a break. If that has to wait for attached work, the timeout starts
// again after the work's TTL, and report is called with a message for the user unless it is nil. The timeout can thus be
// short enough for an outage. The context reports only the deadline of its parent.
func WithTimeout(parent context.Context, d time.Duration, report func(message string)) (context.Context, context.CancelFunc) {
	t := &timeout{Context: parent, duration: d, report: report, done: make(chan struct{})}
	t.timer = time.AfterFunc(d, func() { t.cancel(context.DeadlineExceeded) })
	stop := context.AfterFunc(parent, func() { t.cancel(parent.Err()) })
	return t, func() {
		stop()
		t.timer.Stop()
		t.cancel(context.Canceled)
	}
}

// AllowWait makes room in a context from [WithTimeout] for a wait of the given length. It ignores other contexts.
func AllowWait(ctx context.Context, wait time.Duration) {
	if t, ok := ctx.Value(timeoutKey{}).(*timeout); ok {
		t.timer.Reset(wait + t.duration)
	}
}

// ReportWait passes a message to the function that [WithTimeout] was given. It ignores other contexts.
func ReportWait(ctx context.Context, message string) {
	if t, ok := ctx.Value(timeoutKey{}).(*timeout); ok && t.report != nil {
		t.report(message)
	}
}

type timeoutKey struct{}

// A timeout has its own channel, so that derived contexts report context.DeadlineExceeded too.
type timeout struct {
	context.Context
	duration time.Duration
	report   func(string)
	timer    *time.Timer

	once sync.Once
	done chan struct{}
	err  error // set before done is closed
}

func (t *timeout) cancel(err error) {
	t.once.Do(func() {
		t.err = err
		close(t.done)
	})
}

func (t *timeout) Done() <-chan struct{} { return t.done }

func (t *timeout) Err() error {
	select {
	case <-t.done:
		return t.err
	default:
		return nil
	}
}

func (t *timeout) Value(key any) any {
	if key == (timeoutKey{}) {
		return t
	}
	return t.Context.Value(key)
}
