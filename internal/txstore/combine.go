package txstore

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// minCombined is the number of calls that justifies a request while another one is in flight.
	minCombined = 4
	// maxCombineDelay limits how long slow requests delay the calls that follow.
	maxCombineDelay = 5 * time.Millisecond
	// declinePause is how long calls are sent alone after the backend has declined a whole request.
	declinePause = time.Minute
)

// A callQueue collects calls for a Combiner while other calls are in flight. One or two concurrent callers
// never wait. With more, the client prepares one request while the backend executes another.
type callQueue struct {
	store    *Store
	combiner Combiner // nil if the backend has none

	mu          sync.Mutex
	inFlight    int
	queued      []*queuedCall
	timer       *time.Timer // flushes the queue after maxCombineDelay
	pausedUntil time.Time
}

type queuedCall struct {
	Call
	ctx    context.Context
	done   chan struct{} // closed when result is set
	result Result
}

// call is like send, but the request may be shared with concurrent calls. It may read c's arguments after it has returned.
func (s *Store) call(ctx context.Context, c Call) (Position, error) {
	q := &s.calls
	if q.combiner == nil || !q.combiner.Combines(c) {
		return s.callAlone(ctx, c)
	}
	queued := q.add(ctx, c)
	if queued == nil {
		defer q.finished(1)
		return s.callAlone(ctx, c)
	}
	select {
	case <-queued.done:
	case <-ctx.Done():
		return Position{}, s.explain(ctx.Err())
	}
	if errors.Is(queued.result.Err, ErrDeclined) {
		return s.callAlone(ctx, c)
	}
	return queued.result.Position, queued.result.Err
}

func (s *Store) callAlone(ctx context.Context, c Call) (Position, error) {
	var r Result
	err := s.send(ctx, func(ctx context.Context) error {
		r = c.Run(ctx, s.ops)
		return r.Err
	})
	return r.Position, err
}

// add queues a call. If it returns nil, the caller must send the call itself, and then call finished.
func (q *callQueue) add(ctx context.Context, c Call) *queuedCall {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case len(q.queued) > 0:
	case q.inFlight <= 1 || time.Now().Before(q.pausedUntil):
		q.inFlight++
		return nil
	case q.timer == nil:
		q.timer = time.AfterFunc(maxCombineDelay, func() {
			q.mu.Lock()
			defer q.mu.Unlock()
			q.flush(1)
		})
	default:
		q.timer.Reset(maxCombineDelay)
	}
	queued := &queuedCall{Call: c, ctx: ctx, done: make(chan struct{})}
	q.queued = append(q.queued, queued)
	q.flush(q.enough())
	return queued
}

// finished records that n calls are no longer in flight.
func (q *callQueue) finished(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.inFlight -= n
	q.flush(q.enough())
}

// enough returns the number of queued calls at which to send them. q.mu must be held.
func (q *callQueue) enough() int {
	if q.inFlight == 0 {
		return 1
	}
	return min(max(q.inFlight, minCombined), MaxCombined)
}

// flush sends the queued calls in the background, unless there are fewer than atLeast. q.mu must be held.
func (q *callQueue) flush(atLeast int) {
	calls := q.queued
	if len(calls) < atLeast {
		return
	}
	q.timer.Stop()
	q.queued, q.inFlight = nil, q.inFlight+len(calls)
	if !q.store.tasks.startPooled(func() { q.send(calls) }) {
		deliver(calls, nil, driver.ErrClosed)
	}
}

// send makes one request for the calls whose callers are still waiting once a connection is available.
func (q *callQueue) send(calls []*queuedCall) {
	s, n := q.store, len(calls)
	ctx, cancel := withLatestDeadline(s.tasks.ctx, calls)
	defer cancel()
	var results []Result
	err := s.send(ctx, func(ctx context.Context) (err error) {
		calls = slices.DeleteFunc(calls, func(c *queuedCall) bool { return c.ctx.Err() != nil })
		if len(calls) == 0 {
			return context.Canceled
		}
		request := make([]Call, len(calls))
		for i, c := range calls {
			request[i] = c.Call
		}
		results, err = q.combiner.Combine(ctx, request)
		return err
	})
	switch {
	case errors.Is(err, ErrDeclined):
		q.mu.Lock()
		q.pausedUntil = time.Now().Add(declinePause)
		q.mu.Unlock()
	case err != nil && s.tasks.ctx.Err() != nil:
		err = driver.ErrClosed
	}
	deliver(calls, results, err)
	runtime.Gosched() // lets the callers queue their next calls, so that the first of them is not sent alone
	q.finished(n)
}

// deliver completes calls with their results, or with err if it is not nil.
func deliver(calls []*queuedCall, results []Result, err error) {
	for i, c := range calls {
		if c.result.Err = err; err == nil {
			c.result = results[i]
		}
		close(c.done)
	}
}

// withLatestDeadline returns a context that lasts as long as any caller may wait, so that no caller interrupts another.
func withLatestDeadline(ctx context.Context, calls []*queuedCall) (context.Context, context.CancelFunc) {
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
