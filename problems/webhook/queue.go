package webhook

import (
	"container/list"
	"sync"
	"time"

	"github.com/lockctl/lockctl/problems"
)

// maxPending limits both a receiver's queued notifications and the active problems that are resent to it.
const maxPending = 10_000

// A queue holds a receiver's undelivered notifications. It keeps only the latest one for each problem.
type queue struct {
	wake chan struct{} // signaled when a notification is added

	mu      sync.Mutex
	order   *list.List // of *pending
	byID    map[string]*list.Element
	dropped int // notifications dropped since the last peek
	// active holds the problems to resend until they are resolved. It is nil if the receiver needs no resending.
	active map[string]problems.Change
}

// A pending is a queued notification.
type pending struct {
	problems.Change
	notBefore time.Time     // set if the receiver rejected this notification on its own
	backoff   time.Duration // the most recent delay after a rejection
}

const (
	minRejectedBackoff = time.Minute
	maxRejectedBackoff = time.Hour
)

func newQueue(resend bool) *queue {
	q := &queue{wake: make(chan struct{}, 1), order: list.New(), byID: map[string]*list.Element{}}
	if resend {
		q.active = map[string]problems.Change{}
	}
	return q
}

// add queues changes, dropping the oldest notifications if the queue is full.
func (q *queue) add(changes []problems.Change) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, c := range changes {
		if c.Over.IsZero() && c.Problem.Acknowledged != nil { // an acknowledged problem needs no notification
			delete(q.active, c.Problem.ID)
			continue
		}
		q.put(c)
		switch {
		case q.active == nil:
		case !c.Over.IsZero():
			delete(q.active, c.Problem.ID)
		case len(q.active) < maxPending:
			q.active[c.Problem.ID] = c
		}
	}
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *queue) put(c problems.Change) {
	p := &pending{Change: c}
	if e := q.byID[c.Problem.ID]; e != nil {
		e.Value = p
		return
	}
	q.byID[c.Problem.ID] = q.order.PushBack(p)
	if q.order.Len() > maxPending {
		q.remove(q.order.Front())
		q.dropped++
	}
}

func (q *queue) remove(e *list.Element) {
	delete(q.byID, e.Value.(*pending).Problem.ID)
	q.order.Remove(e)
}

// requeueActive queues every active problem again.
func (q *queue) requeueActive() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for id, c := range q.active {
		if q.byID[id] == nil {
			q.put(c)
		}
	}
}

// peek returns up to limit notifications that are due, and the number dropped since the previous call.
func (q *queue) peek(limit int) (batch []*pending, dropped int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	for e := q.order.Front(); e != nil && len(batch) < limit; e = e.Next() {
		if p := e.Value.(*pending); !p.notBefore.After(now) {
			batch = append(batch, p)
		}
	}
	dropped, q.dropped = q.dropped, 0
	return batch, dropped
}

// ack removes delivered notifications, except those that a newer one has replaced.
func (q *queue) ack(batch []*pending) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range batch {
		if e := q.byID[p.Problem.ID]; e != nil && e.Value == p {
			q.remove(e)
		}
	}
}

// postpone delays a notification that the receiver rejected, so that it does not block the others.
func (q *queue) postpone(p *pending) {
	q.mu.Lock()
	defer q.mu.Unlock()
	p.backoff = min(max(2*p.backoff, minRejectedBackoff), maxRejectedBackoff)
	p.notBefore = time.Now().Add(p.backoff)
}

// await blocks until a notification is added, the timeout elapses or done is closed.
func (q *queue) await(done <-chan struct{}, timeout time.Duration) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-done:
	case <-q.wake:
	case <-timer.C:
	}
}
