package recipes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Each session has an inbox, which is a queue in driver.SpaceInbox that is named after the session. To send a
// release request or a break, a client adds a notice to the inbox of the entry's owner. Only the notice of a
// break outlives its sender. A session watches its inbox from its first hold or wait until it ends. Mutual exclusion does
// not depend on delivery, because an owner that misses a notice keeps its entry.

// A Request is a release request: it asks a holder to release its lock. See [Hold.Asked]. By and Why were
// written by another process; treat them as untrusted.
type Request struct {
	By  Owner     // the requester
	Why string    // the reason
	At  time.Time // when the request was sent, by the requester's clock
}

// The values of notice.Kind.
const (
	noticeAsk      = "ask"
	noticeBreak    = "break"
	noticeProbe    = "probe"    // see lock_probe.go
	noticeAttached = "attached" // see detached_announce.go
)

// A notice is the stored value of an inbox entry.
type notice struct {
	Kind  string    `json:"kind"`
	Lock  string    `json:"lock"`
	Entry string    `json:"entry"` // the ID of the target entry
	Why   string    `json:"why"`
	At    time.Time `json:"at"`
	Owner           // the sender, flattened into the same object
	// Grace is how long Break waits for the owner to remove the entry, in milliseconds.
	Grace  int64  `json:"grace,omitempty"`
	Parked bool   `json:"parked,omitempty"` // the target entry is a waitRecord
	Target string `json:"target,omitempty"` // the role and the owner of the target entry, for the audit log
	TTL    int64  `json:"ttl_ms,omitempty"` // of the session that an announcement ends with

	generation int // the inbox generation in which the notice was last seen
}

func (n notice) targets(e driver.Entry) bool {
	return n.Entry == e.ID && n.queue() == e.Queue
}

// queue returns the queue of the target entry.
func (n notice) queue() driver.Queue {
	if n.Parked {
		return driver.Queue{Space: driver.SpaceWait, Name: n.Lock}
	}
	return driver.Queue{Space: driver.SpaceLock, Name: n.Lock}
}

func (n notice) request() Request { return Request{By: n.Owner, Why: n.Why, At: n.At} }

func (n notice) lostError() *LostError {
	return &LostError{Name: n.Lock, Reason: LostBroken, By: n.Owner, Why: n.Why}
}

// grace returns how long the work may take to stop. The other half of Grace is reserved for removing the entry.
func (n notice) grace() time.Duration { return time.Duration(n.Grace) * time.Millisecond / 2 }

// An inbox holds the notices that are addressed to a session. It is guarded by session.mu.
type inbox struct {
	notices    map[string]notice // by inbox entry ID
	generation int               // incremented whenever the watch restarts
}

// watchInbox starts watching the session's inbox. Only the first call has an effect.
func (s *session) watchInbox() {
	s.inboxOnce.Do(func() {
		if c := s.client; s.slot != nil && s.slot.private && c.bridge == nil { // a database delivers notices to each session
			c.inboxes.subscribe(s)
		} else {
			c.startInboxWatch(s.ctx, driver.Scope{Space: driver.SpaceInbox, Name: s.drv.ID(), Lazy: true}, s.handleInboxEvent)
		}
	})
}

// startInboxWatch watches inboxes until ctx is done. Locking must work even without permission to read them.
func (c *Client) startInboxWatch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) {
	c.spawn(func() {
		if err := c.reader.Watch(ctx, scope, sink); errors.Is(err, driver.ErrDenied) {
			c.warn(ctx, slog.LevelWarn, "cannot read the inbox",
				fmt.Errorf("this client cannot read inbox/ under its root, so it misses breaks and release requests, "+
					"and appears unresponsive: %w", mapError(err)))
		}
	})
}

// handleInboxEvent processes an event from the inbox watch. It applies each notice only once.
func (s *session) handleInboxEvent(ev driver.Event) {
	s.mu.Lock()
	in := &s.inbox
	switch ev.Type {
	case driver.Reset:
		in.generation++
	case driver.Delete:
		delete(in.notices, ev.Entry.ID)
	case driver.Synced:
		for id, n := range in.notices {
			if n.generation != in.generation {
				delete(in.notices, id)
			}
		}
	case driver.Put:
		_, known := in.notices[ev.Entry.ID]
		var n notice
		if json.Unmarshal(ev.Entry.Value, &n) != nil {
			break // written by another program
		}
		n.generation = in.generation
		in.notices[ev.Entry.ID] = n
		if !known {
			s.mu.Unlock()
			s.applyNotice(n)
			return
		}
	}
	s.mu.Unlock()
}

// applyNotice acts on n if it targets one of the session's entries.
func (s *session) applyNotice(n notice) {
	if n.Kind == noticeProbe && s.queues != nil { // an attachment only reads the inbox of another session
		s.answerProbe(n.Lock)
		return
	}
	s.mu.Lock()
	var qe *queueEntry
	for _, own := range s.entries[n.queue()] {
		if n.targets(own.stored) {
			qe = own
		}
	}
	if qe == nil {
		s.mu.Unlock()
		return
	}
	hold := qe.hold
	switch {
	case n.Kind == noticeBreak:
		qe.markBrokenLocked(n.lostError())
	case n.Kind == noticeAsk && hold != nil:
		hold.deliverRequestLocked(n.request())
	}
	s.mu.Unlock()
	switch {
	case hold == nil:
		qe.lock.local.releaseIfRetained(qe)
	case n.Kind == noticeBreak && s.queues == nil: // the sender waits for attached work, so that gets a whole TTL to call Unlock
		shortest := min(s.ttl(), cmp.Or(s.parent, s).ttl())
		lost := n.lostError().withStopBy(time.Now().Add(min(n.grace(), shortest/marginDivisor)))
		hold.releaseOnce.Do(func() { hold.end(lost, shortest) })
	case n.Kind == noticeBreak:
		hold.loseToBreak(n.lostError(), min(n.grace(), s.margin()))
	}
}

// loseToBreak is like lose, but honors a deadline that the holder has promised. The margin covers a renewal that is just completing.
func (h *Hold) loseToBreak(lost *LostError, grace time.Duration) {
	if detach.PromisesDeadline(h.lockCtx) {
		grace = time.Until(h.Deadline()) + h.entry.session.margin()
	}
	h.lose(lost, grace)
}

// deliverRequestLocked delivers a release request, replacing any earlier one that has not been received. The caller
// must hold session.mu.
func (h *Hold) deliverRequestLocked(r Request) {
	requests := h.noticesLocked().requests
	h.entry.noReuse = true
	select {
	case <-requests:
	default:
	}
	requests <- r // cannot block, because session.mu excludes other senders
}

// holdNotices are the channels on which a hold receives notices.
type holdNotices struct {
	requests chan Request  // see Asked
	probes   chan struct{} // see Probed
}

func (h *Hold) noticesLocked() *holdNotices {
	if h.notices == nil {
		h.notices = &holdNotices{make(chan Request, 1), make(chan struct{}, 1)}
	}
	return h.notices
}

// Asked returns a channel that receives the release requests sent with [Client.Ask]. The holder decides
// whether to honor them. The channel buffers only the latest request and is never closed. Every call returns
// the same channel.
//
// Locks that use MutexOptions.Path cannot receive release requests.
func (h *Hold) Asked() <-chan Request {
	s := h.entry.session
	s.mu.Lock()
	defer s.mu.Unlock()
	return h.noticesLocked().requests
}
