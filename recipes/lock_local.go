package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// maxUses is how many holds a place can have: as many as its token can grow without a write.
	maxUses = 1 << handoffBits
	// handoffTime is for how long a place goes from one goroutine to the next while it is not
	// known whether other processes wait.
	handoffTime = 20 * time.Millisecond
)

// A localQueue has the goroutines that use one Mutex line up, so that one of them at a time has
// a place in the queue of the service. It is left to the next of them, who so costs the service
// nothing, and other processes no more than a bounded time. While nobody of the process wants
// the lock, the place can be retained. A nil localQueue is that of a lock without all this.
type localQueue struct {
	lock   *lockable
	retain time.Duration

	mu      sync.Mutex
	busy    bool           // it is someone's turn, who holds the lock or is about to
	place   *place         // of whose turn it is, or retained; nil while none is confirmed
	waiters []chan handoff // the others, in order; each has room for one
	watch   *retainWatch   // nil while there is none
}

// A handoff makes it a waiter's turn, with the place of the one before if that left it; or it
// is an error that all waiters get.
type handoff struct {
	place *place
	err   error
}

// awaitTurn waits until it is the caller's turn, and returns the place that comes with it, or nil.
// After that, entered, failed or what ends the place must tell how it went.
func (q *localQueue) awaitTurn(ctx context.Context) (*place, error) {
	if q == nil {
		return nil, nil
	}
	for {
		p, err := q.lineUp(ctx)
		if p == nil || !p.stale() {
			return p, err
		}
		p.leave()
	}
}

func (q *localQueue) lineUp(ctx context.Context) (*place, error) {
	q.mu.Lock()
	if !q.busy {
		defer q.mu.Unlock()
		q.busy = true
		return q.place, nil
	}
	turn := make(chan handoff, 1)
	q.waiters = append(q.waiters, turn)
	q.mu.Unlock()

	var h handoff
	select {
	case h = <-turn:
		return h.place, h.err
	case <-ctx.Done():
		h.err = q.late(ctx.Err())
	case <-q.lock.client.ctx.Done():
		h.err = ErrClosed
	}
	if !q.quit(turn) {
		h = <-turn // it has been sent
	}
	return h.place, h.err
}

// tryTurn is awaitTurn if nobody lines up. Otherwise it is not the caller's turn.
func (q *localQueue) tryTurn() (p *place, mine bool) {
	if q == nil {
		return nil, false
	}
	for {
		q.mu.Lock()
		busy, p := q.busy, q.place
		q.busy = true
		q.mu.Unlock()
		switch {
		case busy:
			return nil, false
		case p == nil || !p.stale():
			return p, true
		}
		p.leave()
	}
}

// quit stops lining up. It reports false if the waiter's turn has come.
func (q *localQueue) quit(turn chan handoff) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.waiters, turn)
	if i >= 0 {
		q.waiters = slices.Delete(q.waiters, i, i+1)
	}
	return i >= 0
}

// late is the error of a goroutine that lined up for too long.
func (q *localQueue) late(cause error) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.place == nil {
		return fmt.Errorf("lock %q: %w: the request to join the wait queue was not confirmed: %w", q.lock.name, ErrUnavailable, cause)
	}
	if !q.place.used() {
		return heldError(q.lock.name, nil, cause)
	}
	own := q.place.own()
	return heldError(q.lock.name, &own, cause)
}

// entered notes the place of whose turn it is.
func (q *localQueue) entered(p *place) {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.place = p
}

// failed is called when a caller whose turn it was could not enter the queue. Nor can the others
// who line up: one after the other would wait for as long to be told the same. What ended with
// this context or session says nothing of theirs.
func (q *localQueue) failed(ctx context.Context, err error) {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if ctx.Err() == nil && !errors.Is(err, ErrLost) {
		for q.next(handoff{err: err}) {
		}
	}
	q.busy = q.next(handoff{})
}

// vacate is called when a place is no more, or with nil if there was none: the next waiter enters
// the queue anew.
func (q *localQueue) vacate(p *place) {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.place == p {
		q.place = nil
		q.busy = q.next(handoff{})
	}
}

// handOn leaves a place whose wait was given up to the next waiter. It reports false if there is
// none.
func (q *localQueue) handOn(p *place) bool {
	if q == nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.place == p && q.next(handoff{place: p})
}

// reuse ends a hold, and leaves its place to the next waiter or retains it. It reports false,
// and does nothing, if the place is to be left.
func (q *localQueue) reuse(h *Hold) bool {
	if q == nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	p := h.place
	switch {
	case q.place != p:
		return false
	case len(q.waiters) > 0 && !q.watch.alone(p) && time.Since(p.since) >= handoffTime:
		return false
	case len(q.waiters) == 0 && !q.mayRetain(p):
		return false
	case !p.reclaim(h):
		return false
	}
	h.cancel(errReleaseCause) // before the next one begins
	q.busy = q.next(handoff{place: p})
	return true
}

// next makes it the next waiter's turn. It reports false if there is none. It is called with
// q.mu held.
func (q *localQueue) next(h handoff) bool {
	if len(q.waiters) == 0 {
		return false
	}
	q.waiters[0] <- h
	q.waiters[0] = nil
	q.waiters = q.waiters[1:]
	return true
}

// A retainWatch watches the queue of a lock that is retained, for others who want it. Its fields
// are guarded by the localQueue's mutex.
type retainWatch struct {
	session *session
	stop    context.CancelFunc
	timer   *time.Timer
	used    time.Time           // when the lock was last retained
	synced  bool                // entries are all that there are
	failed  bool                // it can't tell
	entries map[string]struct{} // IDs of all in the queue, the own one among them
}

// mayRetain reports whether a place can be retained that nobody of the process wants: others
// don't want it, as far as is known, and a watch will tell when they do. It is called with q.mu held.
func (q *localQueue) mayRetain(p *place) bool {
	if q.retain == 0 {
		return false
	}
	if (q.watch == nil || q.watch.session != p.session) && !q.startWatch(p.session) {
		return false
	}
	q.watch.used = time.Now()
	return !q.watch.failed && !q.watch.others(p.own().ID)
}

// giveUp leaves the place if it is retained. It is called with q.mu held.
func (q *localQueue) giveUp() {
	if p := q.place; p != nil && !q.busy {
		q.place = nil
		p.leaveQueue()
	}
}

// wanted gives up the place if it is retained: somebody asked for it.
func (q *localQueue) wanted(p *place) {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.place == p {
		q.giveUp()
	}
}

// startWatch starts to watch the queue, and reports false if the client is closed. It is called
// with q.mu held.
func (q *localQueue) startWatch(s *session) bool {
	ctx, stop := context.WithCancel(s.ctx)
	w := &retainWatch{session: s, stop: stop, entries: map[string]struct{}{}}
	if !s.client.start(func() { // ends when the watch was not used for retain, or with the session
		_ = s.client.view.Watch(ctx, q.lock.scope(), func(ev driver.Event) { q.hear(w, ev) })
		q.endWatch(w)
	}) {
		stop()
		return false
	}
	if q.watch != nil {
		q.watch.end()
	}
	q.watch = w
	w.timer = time.AfterFunc(q.retain, func() { q.expire(w) })
	return true
}

func (w *retainWatch) end() {
	w.stop()
	w.timer.Stop()
}

// endWatch is called when a watch has ended: whether another wants the lock can't be known any
// more.
func (q *localQueue) endWatch(w *retainWatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w.end()
	if q.watch == w {
		q.watch = nil
		q.giveUp()
	}
}

// expire gives up a lock that was retained for long enough, and ends the watch of one that was
// not used for as long.
func (q *localQueue) expire(w *retainWatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	left := q.retain - time.Since(w.used)
	switch {
	case q.watch != w:
	case q.busy:
		w.timer.Reset(q.retain)
	case left > 0:
		w.timer.Reset(left)
	default:
		q.giveUp()
		w.end() // and endWatch follows
	}
}

// hear takes an event of the watch.
func (q *localQueue) hear(w *retainWatch, ev driver.Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.watch != w {
		return
	}
	own := ""
	if q.place != nil {
		own = q.place.own().ID
	}
	switch ev.Type {
	case driver.Reset:
		clear(w.entries)
		w.synced = false
	case driver.Put:
		w.entries[ev.Entry.ID] = struct{}{}
		if ev.Entry.ID != own {
			q.giveUp()
		}
	case driver.Delete:
		delete(w.entries, ev.Entry.ID)
		if ev.Entry.ID == own {
			q.removed()
		}
	case driver.Synced:
		w.synced, w.failed = true, false
		if _, ok := w.entries[own]; !ok && own != "" { // removed before the watch began
			q.removed()
		}
	case driver.Lost:
		w.synced, w.failed = false, true
		q.giveUp()
	}
}

// removed is called when somebody has removed the entry. Whoever holds the lock is told when
// unlocking it.
func (q *localQueue) removed() {
	q.place.retire()
	q.giveUp()
}

// alone reports whether nobody else is in the queue for certain.
func (w *retainWatch) alone(p *place) bool { return w != nil && w.synced && !w.others(p.own().ID) }

// others reports whether anybody else is in the queue.
func (w *retainWatch) others(own string) bool {
	for id := range w.entries {
		if id != own {
			return true
		}
	}
	return false
}
