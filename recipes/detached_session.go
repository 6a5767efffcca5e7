package recipes

import (
	"context"
	"errors"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

// On most stores, each detached hold needs a session of its own, and thus a client. That client borrows everything else from the
// one that the user called, because a server can have thousands of such waiters.

// A lending is what a client shares with the clients that borrow its connection.
type lending struct {
	// entering limits the borrowers' concurrent requests to join a queue. Those to open a session count as the zero queue.
	entering throttle.EnterSlots
	inboxes  inboxRelay
}

// withOwnSession calls f with a client that has its own session, unless the driver lets detached holds share that of c.
func (c *Client) withOwnSession(ctx context.Context, f func(*Client) (DetachedHold, error)) (DetachedHold, error) {
	if c.store.detachesEntries {
		return f(c)
	}
	own, err := newClient(c.reader, &c.opts)
	if err != nil {
		return DetachedHold{}, err
	}
	own.store, own.bridge, own.freezes, own.lender = c.store, c.bridge, c.freezes, c
	closeOwn := func() { _ = own.Close() } // an unconfirmed close only leaves the session to expire
	stop := context.AfterFunc(c.ctx, closeOwn)
	hold, err := f(own)
	// The caller need not wait for the end of the session if its only entry is detached, or if the caller has canceled.
	inBackground := err == nil && !hold.Reused || errors.Is(ctx.Err(), context.Canceled)
	if stop(); !inBackground || !c.spawn(closeOwn) {
		closeOwn()
	}
	return hold, err
}

// awaitTurnToConnect delays a borrower while many others are opening sessions, so that a burst does not use up its
// ConnectTimeout. It returns early if the client is closed.
func (c *Client) awaitTurnToConnect() (done func()) {
	if c.lender == nil || !c.lender.lent.entering.Acquire(c.ctx, nil, driver.Queue{}) {
		return func() {}
	}
	return func() { c.lender.lent.entering.Release(driver.Queue{}) }
}

// An inboxRelay serves the inboxes of all borrowers from one watch of the whole space.
type inboxRelay struct {
	started sync.Once

	mu       sync.Mutex
	sessions map[string]*session                // by ID
	notices  map[string]map[string]driver.Event // by session and entry; a notice can arrive before its session subscribes
}

// subscribe passes the events of the inbox of s to it, until it ends.
func (r *inboxRelay) subscribe(lender *Client, s *session) {
	r.started.Do(func() {
		r.sessions, r.notices = map[string]*session{}, map[string]map[string]driver.Event{}
		lender.startInboxWatch(lender.ctx, driver.Scope{Space: driver.SpaceInbox, Prefix: true, Lazy: true}, r.relay)
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	id := s.drv.ID()
	r.sessions[id] = s
	for _, ev := range r.notices[id] {
		s.handleInboxEvent(ev)
	}
	context.AfterFunc(s.ctx, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.sessions, id)
	})
}

func (r *inboxRelay) relay(ev driver.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := ev.Entry.Queue.Name
	switch ev.Type {
	case driver.Put:
		if r.notices[id] == nil {
			r.notices[id] = map[string]driver.Event{}
		}
		r.notices[id][ev.Entry.ID] = ev
	case driver.Delete:
		if delete(r.notices[id], ev.Entry.ID); len(r.notices[id]) == 0 {
			delete(r.notices, id)
		}
	case driver.Reset:
		clear(r.notices)
		fallthrough
	default:
		for _, s := range r.sessions {
			s.handleInboxEvent(ev)
		}
		return
	}
	if s := r.sessions[id]; s != nil {
		s.handleInboxEvent(ev)
	}
}
