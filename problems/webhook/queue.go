package webhook

import (
	"container/list"
	"sync"
	"time"

	"github.com/lockctl/lockctl/problems"
)

// maxPending limits both a receiver's queued notifications and the active problems that are resent to it.
const maxPending = 10_000

// A priority determines which notifications are sent first, and which are omitted or dropped first.
type priority int

// The priorities, from highest to lowest.
const (
	activeCritical priority = iota
	activeWarning
	resolvedCritical
	resolvedWarning
	priorities // their number
)

func priorityOf(severity problems.Severity, resolved bool) priority {
	p := activeCritical
	if resolved {
		p = resolvedCritical
	}
	if severity != problems.Critical {
		p++
	}
	return p
}

// A queue holds a receiver's undelivered notifications, by priority and then in FIFO order. It keeps only the latest
// one for each problem.
type queue struct {
	wake chan struct{} // signaled when a notification is added

	mu      sync.Mutex
	order   [priorities]list.List // of *pending
	byID    map[string]*list.Element
	dropped uint64 // notifications dropped so far
	// active holds the problems to resend until they are resolved. It is nil if the receiver needs no resending.
	active map[string]problems.Change
	// settle is how long the notifications with one cause wait for another one. If it is 0, they are independent.
	settle time.Duration
}

// A pending is a queued notification.
type pending struct {
	problems.Change
	added     time.Time
	notBefore time.Time     // set if the receiver rejected this notification on its own
	backoff   time.Duration // the most recent delay after a rejection
}

func (p *pending) priority() priority { return priorityOf(p.Problem.Severity, !p.Over.IsZero()) }

const (
	minRejectedBackoff = time.Minute
	maxRejectedBackoff = time.Hour
)

func newQueue(format string) *queue {
	q := &queue{wake: make(chan struct{}, 1), byID: map[string]*list.Element{}}
	switch format {
	case formatAlertmanager:
		q.active = map[string]problems.Change{}
	case formatSlack:
		q.settle = settleDelay
	}
	return q
}

// add queues changes, dropping the oldest notifications of the lowest priority if the queue is full.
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
		case len(q.active) < maxPending || c.Problem.Severity == problems.Critical && q.forgetWarning():
			q.active[c.Problem.ID] = c
		}
	}
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// forgetWarning stops resending one warning. It returns false if all active problems are critical.
func (q *queue) forgetWarning() bool {
	for id, c := range q.active {
		if c.Problem.Severity != problems.Critical {
			delete(q.active, id)
			return true
		}
	}
	return false
}

// update replaces the details of the active problems that are queued or will be resent. It queues nothing.
func (q *queue) update(current []problems.Problem) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range current {
		if p.Acknowledged != nil {
			continue
		}
		if _, ok := q.active[p.ID]; ok {
			q.active[p.ID] = problems.Change{Problem: p}
		}
		if e := q.byID[p.ID]; e != nil {
			if queued := e.Value.(*pending); queued.Over.IsZero() {
				queued.Problem.Text, queued.Problem.Since, queued.Problem.Cause = p.Text, p.Since, p.Cause
			}
		}
	}
}

func (q *queue) put(c problems.Change) {
	p := &pending{Change: c, added: time.Now()}
	if e := q.byID[c.Problem.ID]; e != nil {
		q.remove(e)
	}
	q.byID[c.Problem.ID] = q.order[p.priority()].PushBack(p)
	for lowest := priorities - 1; len(q.byID) > maxPending; lowest-- {
		if e := q.order[lowest].Front(); e != nil {
			q.remove(e)
			q.dropped++
		}
	}
}

func (q *queue) remove(e *list.Element) {
	p := e.Value.(*pending)
	delete(q.byID, p.Problem.ID)
	q.order[p.priority()].Remove(e)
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

// peek returns up to limit topics that are due, and the earliest time at which a skipped one becomes due, or zero.
func (q *queue) peek(limit int) (due []topic, next time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	for _, t := range q.topics() {
		switch at := t.due(q.settle); {
		case len(due) == limit:
			return due, next
		case !at.After(now):
			due = append(due, t)
		case next.IsZero() || at.Before(next):
			next = at
		}
	}
	return due, next
}

// topics returns all notifications in order. Those of one cause take the place of the first. The caller must hold q.mu.
func (q *queue) topics() (all []topic) {
	indexes := map[topicID]int{}
	for i := range q.order {
		for e := q.order[i].Front(); e != nil; e = e.Next() {
			p := e.Value.(*pending)
			id := topicOf(p.Problem, !p.Over.IsZero())
			if n, ok := indexes[id]; ok && q.settle > 0 {
				all[n] = append(all[n], p)
			} else {
				indexes[id], all = len(all), append(all, topic{p})
			}
		}
	}
	return all
}

// notices returns the current content of a batch, with links to the given console.
func (q *queue) notices(batch []*pending, console string) []Notice {
	q.mu.Lock()
	defer q.mu.Unlock()
	notices := make([]Notice, 0, len(batch))
	for _, p := range batch {
		notices = append(notices, newNotice(p.Change, console))
	}
	return notices
}

// counts returns the number of queued notifications, and the number dropped so far.
func (q *queue) counts() (queued int, dropped uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.byID), q.dropped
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

// postpone delays a topic that the receiver rejected, so that it does not block the others.
func (q *queue) postpone(t topic) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range t {
		p.backoff = min(max(2*p.backoff, minRejectedBackoff), maxRejectedBackoff)
		p.notBefore = time.Now().Add(p.backoff)
	}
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
