package recipes

import (
	"encoding/json"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Each session has an inbox: a queue in a space of its own, named by the session.
// Who asks something of an entry's owner enters a notice there, under its own
// session, so that it goes with whoever wrote it. The owner watches its inbox, with
// one watch for the session's life, from the first time that it holds or waits.
// Nothing depends on a notice being read: Break removes the entry in any case.

// A Request is a release request: it asks a holder to release its lock. See [Hold.Asked]. By and Why were
// written by another process; treat them as untrusted.
type Request struct {
	By  Owner     // the requester
	Why string    // the reason
	At  time.Time // when the request was sent, by the requester's clock
}

// The kinds of notices.
const (
	noticeAsk   = "ask"
	noticeBreak = "break"
)

// notice is an inbox entry's value as it is stored.
type notice struct {
	Kind  string    `json:"kind"`
	Lock  string    `json:"lock"`
	Entry string    `json:"entry"` // its ID
	Why   string    `json:"why"`
	At    time.Time `json:"at"`
	Owner           // who wrote it, flattened into the same object
	// Grace is for how many milliseconds the entry of a break is left to its owner.
	Grace int64 `json:"grace,omitempty"`

	round int // of the watch, in which it was seen last
}

func (n notice) concerns(e driver.Entry) bool {
	return n.Lock == e.Queue.Name && n.Entry == e.ID && e.Queue.Space == driver.SpaceLock
}

func (n notice) request() Request { return Request{By: n.Owner, Why: n.Why, At: n.At} }

func (n notice) lost() *LostError {
	return &LostError{Name: n.Lock, Reason: LostBroken, By: n.Owner, Why: n.Why}
}

// grace is what the work gets of the time that the breaker waits: the rest is for
// the removal.
func (n notice) grace() time.Duration { return time.Duration(n.Grace) * time.Millisecond / 2 }

// An inbox is what a session knows of its notices, under session.mu.
type inbox struct {
	notices map[string]notice // by the notices' IDs
	round   int               // counts how often the watch has started over
}

// listen starts the watch of the inbox, once.
func (s *session) listen() {
	s.listening.Do(func() {
		scope := driver.Scope{Space: driver.SpaceInbox, Name: s.drv.ID(), Lazy: true}
		s.client.start(func() { // ends with the session
			// An inbox that may not be read is no reason not to lock: holders are then
			// broken without being told.
			_ = s.client.view.Watch(s.ctx, scope, s.hear)
		})
	})
}

// hear takes an event of the inbox's watch, and acts on each notice once.
func (s *session) hear(ev driver.Event) {
	s.mu.Lock()
	in := &s.inbox
	switch ev.Type {
	case driver.Reset:
		in.round++
	case driver.Delete:
		delete(in.notices, ev.Entry.ID)
	case driver.Synced:
		for id, n := range in.notices {
			if n.round != in.round {
				delete(in.notices, id)
			}
		}
	case driver.Put:
		_, known := in.notices[ev.Entry.ID]
		var n notice
		if json.Unmarshal(ev.Entry.Value, &n) != nil {
			break // another program's
		}
		n.round = in.round
		in.notices[ev.Entry.ID] = n
		if !known {
			s.mu.Unlock()
			s.obey(n)
			return
		}
	}
	s.mu.Unlock()
}

// obey does what a notice says, if its entry is one of the session's places.
func (s *session) obey(n notice) {
	s.mu.Lock()
	var p *place
	for _, own := range s.places[driver.Queue{Space: driver.SpaceLock, Name: n.Lock}] {
		if n.concerns(own.entry) {
			p = own
		}
	}
	if p == nil {
		s.mu.Unlock()
		return
	}
	hold := p.hold
	switch {
	case n.Kind == noticeBreak:
		p.broken = n.lost()
		if p.wake != nil {
			p.wake()
		}
	case n.Kind == noticeAsk && hold != nil:
		hold.ask(n.request())
	}
	s.mu.Unlock()
	switch {
	case hold == nil:
		p.lock.local.wanted(p)
	case n.Kind == noticeBreak:
		hold.broken(n.lost(), min(n.grace(), s.margin()))
	}
}

// ask hands on a request, the latest in place of an earlier one that nobody has
// taken. It is called with session.mu held.
func (h *Hold) ask(r Request) {
	asked := h.askedChan()
	h.place.last = true
	select {
	case <-asked:
	default:
	}
	asked <- r // nobody else sends
}

func (h *Hold) askedChan() chan Request {
	if h.asked == nil {
		h.asked = make(chan Request, 1)
	}
	return h.asked
}

// Asked returns a channel that receives the release requests sent with [Client.Ask]. The holder decides
// whether to honor them. The channel buffers only the latest request and is never closed. Every call returns
// the same channel.
//
// Locks that use MutexOptions.Path cannot receive release requests.
func (h *Hold) Asked() <-chan Request {
	s := h.place.session
	s.mu.Lock()
	defer s.mu.Unlock()
	return h.askedChan()
}
