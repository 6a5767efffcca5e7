// Package inflight limits the requests that a client has in flight.
//
// A server has no priorities: a renewal waits behind everything that was sent before it. If a burst of requests makes that
// wait longer than a timeout, each of them is sent again, and the server never catches up. A burst therefore waits in the
// client, where it costs nothing and can be canceled.
package inflight

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// The bounds of a Window's size, and its size after an idle period.
const (
	MinSize     = 16
	InitialSize = 32
	MaxSize     = 512
)

const (
	// A request is slow if it takes 50% longer than the baseline, within these bounds. The range leaves room for a distant
	// server. The upper bound is below the timeout of a renewal, and keeps clients that share a busy server from raising
	// each other's baselines without end.
	minSlow = 250 * time.Millisecond
	maxSlow = time.Second
	// idleAfter is how long replies predict the server's capacity.
	idleAfter = time.Second
	// baselineDecay is the number of faster replies over which the baseline falls by about two thirds of the difference.
	baselineDecay = 8
)

// A Window admits requests in FIFO order. While requests are waiting, each fast reply adds a slot, and a slow reply halves
// the number of slots. The zero value is ready to use, and is safe for concurrent use.
//
// Slow is relative to a baseline: the time that requests take while the window is nearly empty. If the latency rises for another
// reason than the window's own load, the window shrinks, measures the new baseline, and grows again.
//
// A request that has spent half of its time waiting yields to the others. Under lasting overload, every request would
// otherwise be sent just before its deadline, and none would succeed.
type Window struct {
	// Scale multiplies MinSize, InitialSize and MaxSize, unless it is 0. It must not change after the first use.
	Scale int

	mu            sync.Mutex
	size, active  int
	waiting, late list.List     // of *waiter
	baseline      time.Duration // 0 if there was no reply since the window was idle
	latest        time.Duration // how long the latest reply took
	shrunkAt      time.Time
	repliedAt     time.Time
	drained       chan struct{} // closed when no request is waiting; nil unless AwaitDrained needs it
}

type waiter struct {
	since, lateAt time.Time // lateAt is zero without a deadline
	result        chan error
	active        int        // see Slot; set before result has a value
	queue         *list.List // nil once result has a value
	element       *list.Element
}

// A Slot is the permission to send one request.
type Slot struct {
	window *Window
	ctx    context.Context
	start  time.Time
	active int // the requests in flight at start, including this one
}

// Acquire waits for a slot, which the caller must release. It fails if ctx is done or ended is closed first, or if an outage
// lasts as described for Release. ended may be nil.
func (w *Window) Acquire(ctx context.Context, ended <-chan struct{}) (Slot, error) {
	now := time.Now()
	w.mu.Lock()
	if w.active == 0 && now.Sub(w.repliedAt) > idleAfter {
		w.size, w.baseline = w.scaled(InitialSize), 0
	}
	if w.active < w.size {
		w.active++
		defer w.mu.Unlock()
		return Slot{w, ctx, now, w.active}, nil
	}
	r := &waiter{since: now, result: make(chan error, 1)}
	if deadline, ok := ctx.Deadline(); ok {
		r.lateAt = now.Add(deadline.Sub(now) / 2)
	}
	r.moveTo(&w.waiting)
	w.mu.Unlock()

	var cause error
	select {
	case err := <-r.result:
		return Slot{w, ctx, time.Now(), r.active}, err
	case <-ctx.Done():
		cause = ctx.Err()
	case <-ended:
		cause = context.Canceled
	}
	w.abandon(r)
	return Slot{}, fmt.Errorf("the request was not sent because the backend is still busy with this client's earlier requests: %w", cause)
}

// AwaitDrained waits until no request is waiting for a slot, so that the caller's own request goes after them. It reports false
// if ctx is done or ended is closed first.
func (w *Window) AwaitDrained(ctx context.Context, ended <-chan struct{}) bool {
	w.mu.Lock()
	if w.drained == nil && w.backlog() > 0 {
		w.drained = make(chan struct{})
	}
	drained := w.drained
	w.mu.Unlock()
	if drained == nil {
		return true
	}
	select {
	case <-drained:
		return true
	case <-ctx.Done():
	case <-ended:
	}
	return false
}

func (w *Window) backlog() int { return w.waiting.Len() + w.late.Len() }

func (w *Window) scaled(size int) int { return size * max(w.Scale, 1) }

// abandon removes a waiter, and passes on a slot that it has received in the meantime.
func (w *Window) abandon(r *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.queue != nil {
		r.moveTo(nil)
	} else if <-r.result == nil {
		w.free()
	}
}

// Release frees the slot. failure is the request's error if the server did not reply, and otherwise nil.
//
// If a slow request fails, and nothing was answered in the meantime, the requests that have waited for all that time fail too.
// During an outage, callers would otherwise take turns to time out.
func (s Slot) Release(failure error) {
	w, now := s.window, time.Now()
	took := now.Sub(s.start)
	w.mu.Lock()
	defer w.mu.Unlock()
	if failure == nil {
		w.repliedAt, w.latest = now, took
		if s.active <= w.scaled(MinSize) { // it follows the slower replies, because some requests take several round trips
			w.baseline = max(took, w.baseline-(w.baseline-took)/baselineDecay)
		}
	}
	slow := took > min(max(cmp.Or(w.baseline*3/2, maxSlow), minSlow), maxSlow)
	switch {
	case slow || errors.Is(s.ctx.Err(), context.DeadlineExceeded):
		if !s.start.Before(w.shrunkAt) { // an older request says nothing about the current size
			w.size, w.shrunkAt = max(w.size/2, w.scaled(MinSize)), now
		}
	case failure == nil && w.backlog() > 0:
		w.size = min(w.size+1, w.scaled(MaxSize))
	}
	if failure != nil && slow && s.ctx.Err() == nil && !w.repliedAt.After(s.start) {
		w.reject(s.start, fmt.Errorf("the request was not sent because an earlier one has failed: %w", failure))
	}
	if left := min(w.latest, maxSlow) - took; failure != nil && s.ctx.Err() != nil && left > 0 {
		time.AfterFunc(left, func() { // the caller has left, but the server is probably still working on its request
			w.mu.Lock()
			defer w.mu.Unlock()
			w.free()
		})
		return
	}
	w.free()
}

// free frees one slot, and assigns all free slots. w.mu must be held.
func (w *Window) free() {
	w.active--
	for w.active < w.size && w.backlog() > 0 {
		r := first(&w.waiting)
		for ; r != nil && !r.lateAt.IsZero() && time.Now().After(r.lateAt); r = first(&w.waiting) {
			r.moveTo(&w.late)
		}
		if r == nil {
			r = first(&w.late)
		}
		w.active++
		r.active = w.active
		r.finish(nil)
	}
	if w.drained != nil && w.backlog() == 0 {
		close(w.drained)
		w.drained = nil
	}
}

// reject fails the requests that have been waiting since the given time. w.mu must be held.
func (w *Window) reject(since time.Time, err error) {
	for _, queue := range []*list.List{&w.late, &w.waiting} {
		for r := first(queue); r != nil && !r.since.After(since); r = first(queue) {
			r.finish(err)
		}
	}
}

func first(queue *list.List) *waiter {
	if queue.Len() == 0 {
		return nil
	}
	return queue.Front().Value.(*waiter)
}

// moveTo removes r from its queue, and appends it to the given one unless that is nil.
func (r *waiter) moveTo(queue *list.List) {
	if r.queue != nil {
		r.queue.Remove(r.element)
	}
	r.queue = queue
	if queue != nil {
		r.element = queue.PushBack(r)
	}
}

func (r *waiter) finish(err error) {
	r.moveTo(nil)
	r.result <- err
}
