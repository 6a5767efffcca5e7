package batch

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// minCombined is the number of calls that justifies a request while another one is in flight.
	minCombined = 4
	// MaxDelay limits how long slow requests delay the calls that follow.
	MaxDelay = 5 * time.Millisecond
)

// A Combiner collects calls while other calls are in flight. One or two concurrent callers never wait. With more, the client
// prepares one request while the backend executes another. It is safe for concurrent use once its exported fields are set.
type Combiner[Req, Res any] struct {
	// Max is the largest number of calls that Send receives.
	Max int
	// Go runs f in the background. It reports false if the Combiner's owner is closed.
	Go func(f func()) bool
	// Send executes calls. It must finish or decline each one whose caller is waiting.
	Send func(calls []*Call[Req, Res])

	mu          sync.Mutex
	inFlight    int
	queued      []*Call[Req, Res]
	timer       *time.Timer // flushes the queue after MaxDelay
	pausedUntil time.Time
}

// A Call is a request whose caller waits for a [Combiner].
type Call[Req, Res any] struct {
	Request Req

	ctx    context.Context
	done   chan struct{} // closed when result or err is set
	result Res
	err    error // ErrDeclined or driver.ErrClosed
}

// Finish passes the result to the caller.
func (c *Call[Req, Res]) Finish(result Res) {
	c.result = result
	close(c.done)
}

// Decline makes the caller send the request alone.
func (c *Call[Req, Res]) Decline() { c.fail(ErrDeclined) }

func (c *Call[Req, Res]) fail(err error) {
	c.err = err
	close(c.done)
}

// Do returns the result of a request, which is either combined with others or sent by a call of alone. It returns an error only
// if ctx is done first or the owner is closed. The request may still be read and sent after Do has returned.
func (c *Combiner[Req, Res]) Do(ctx context.Context, request Req, alone func() Res) (result Res, err error) {
	call := c.add(ctx, request)
	if call == nil {
		defer c.finished(1)
		return alone(), nil
	}
	select {
	case <-call.done:
	case <-ctx.Done():
		return result, ctx.Err()
	}
	if call.err == ErrDeclined { //nolint:errorlint // set by Decline
		return alone(), nil
	}
	return call.result, call.err
}

// Pause makes calls go alone for the given time.
func (c *Combiner[Req, Res]) Pause(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pausedUntil = time.Now().Add(d)
}

// add queues a call. If it returns nil, the caller must send the request itself, and then call finished.
func (c *Combiner[Req, Res]) add(ctx context.Context, request Req) *Call[Req, Res] {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case len(c.queued) > 0:
	case c.inFlight <= 1 || time.Now().Before(c.pausedUntil):
		c.inFlight++
		return nil
	case c.timer == nil:
		c.timer = time.AfterFunc(MaxDelay, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.flush(1)
		})
	default:
		c.timer.Reset(MaxDelay)
	}
	call := &Call[Req, Res]{Request: request, ctx: ctx, done: make(chan struct{})}
	c.queued = append(c.queued, call)
	c.flush(c.enough())
	return call
}

// finished records that n calls are no longer in flight.
func (c *Combiner[Req, Res]) finished(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inFlight -= n
	c.flush(c.enough())
}

// enough returns the number of queued calls at which to send them. c.mu must be held.
func (c *Combiner[Req, Res]) enough() int {
	if c.inFlight == 0 {
		return 1
	}
	return min(max(c.inFlight, minCombined), c.Max)
}

// flush sends the queued calls in the background, unless there are fewer than atLeast. c.mu must be held.
func (c *Combiner[Req, Res]) flush(atLeast int) {
	calls, n := c.queued, len(c.queued)
	if n < atLeast {
		return
	}
	c.timer.Stop()
	c.queued = nil
	if !c.Go(func() {
		c.Send(calls)
		runtime.Gosched() // lets the callers queue their next calls, so that the first of them is not sent alone
		c.finished(n)
	}) {
		for _, call := range calls {
			call.fail(driver.ErrClosed)
		}
		return
	}
	c.inFlight += n
}

// Waiting removes the calls whose callers have given up, and returns the others and their requests.
func Waiting[Req, Res any](calls []*Call[Req, Res]) ([]*Call[Req, Res], []Req) {
	calls = slices.DeleteFunc(calls, func(c *Call[Req, Res]) bool { return c.ctx.Err() != nil })
	requests := make([]Req, len(calls))
	for i, c := range calls {
		requests[i] = c.Request
	}
	return calls, requests
}

// WithLatestDeadline returns a context that lasts as long as any caller may wait, so that no caller interrupts another.
func WithLatestDeadline[Req, Res any](ctx context.Context, calls []*Call[Req, Res]) (context.Context, context.CancelFunc) {
	var latest time.Time
	for _, c := range calls {
		deadline, ok := c.ctx.Deadline()
		if !ok {
			return ctx, func() {}
		}
		if deadline.After(latest) {
			latest = deadline
		}
	}
	return context.WithDeadline(ctx, latest)
}
