package recipes

import (
	"context"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// What a session and the holders and waiters of its places tell each other, under session.mu.

// add makes a place one of the session's, before the request for it. It reports false if the
// session is over.
func (s *session) add(p *place) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lost != nil {
		return false
	}
	s.places[p.lock.queue] = append(s.places[p.lock.queue], p)
	return true
}

// confirm notes the entry that the service has made for a place.
func (s *session) confirm(p *place, entry driver.Entry) {
	if p.lock.queue.Space == driver.SpaceLock && s.queues != nil { // others are not asked for and broken
		s.listen()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p.entry = entry
	for _, n := range s.inbox.notices {
		if n.Kind == noticeBreak && n.concerns(entry) {
			p.broken = n.lost()
		}
	}
}

// departures are the channels that are closed when those entries of the queue are gone that the
// session is about to remove now.
func (s *session) departures(q driver.Queue) (all []chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.places[q] {
		if p.removed != nil {
			all = append(all, p.removed)
		}
	}
	return all
}

// forget is called when the entry of a place is gone.
func (s *session) forget(p *place) {
	s.mu.Lock()
	queue := p.lock.queue
	if i := slices.Index(s.places[queue], p); i >= 0 {
		s.places[queue] = slices.Delete(s.places[queue], i, i+1)
		if p.removed != nil {
			close(p.removed)
		}
	}
	if len(s.places[queue]) == 0 {
		delete(s.places, queue)
	}
	s.mu.Unlock()
	p.lock.local.vacate(p)
}

// own is the entry as it is now.
func (p *place) own() driver.Entry {
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	return p.entry
}

// lossError is why the place is no more, or nil.
func (p *place) lossError() error {
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	return p.lossErrorLocked()
}

// lossErrorLocked is lossError with session.mu held.
func (p *place) lossErrorLocked() error {
	if p.broken != nil {
		return p.broken
	}
	return p.lock.named(p.session.lossErrorLocked(p.lock.name))
}

// wakeBy has a break of the place call cancel.
func (p *place) wakeBy(cancel context.CancelFunc) {
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	p.wake = cancel
	if p.broken != nil {
		cancel()
	}
}

// markLeaving notes that the entry is about to be removed. It reports false if that is known, or if
// there is none any more.
func (p *place) markLeaving() bool {
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	if p.removed != nil || !slices.Contains(p.session.places[p.lock.queue], p) {
		return false
	}
	p.removed = make(chan struct{})
	return true
}

// stale reports whether the place has had a hold and must not have another: it is lost, or may be
// since the machine was suspended, which no request has shown.
func (p *place) stale() bool {
	if !p.used() {
		return false
	}
	doubtful := p.session.expire(time.Now())
	return doubtful || p.lossError() != nil
}

// used reports whether the place has had a hold, so that nothing is in its way.
func (p *place) used() bool {
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	return p.uses > 0
}

// reclaim takes the place from its hold, for the next one. It reports false if there is not to be
// another.
func (p *place) reclaim(h *Hold) bool {
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	if p.last || p.uses >= maxUses || p.lossErrorLocked() != nil {
		return false
	}
	p.hold = nil
	if h.limit != nil {
		h.limit.Stop()
	}
	return true
}

// retire has the present hold be the last.
func (p *place) retire() {
	p.session.mu.Lock()
	defer p.session.mu.Unlock()
	p.last = true
}
