package recipes

import (
	"context"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// An inboxRelay serves the inboxes of all private slots from one watch of the whole space, because a server can have thousands.
type inboxRelay struct {
	started sync.Once

	mu       sync.Mutex
	sessions map[string]*session                // by ID
	notices  map[string]map[string]driver.Event // by session and entry; a notice can arrive before its session subscribes
}

// subscribe passes the events of the inbox of s to it, until it ends.
func (r *inboxRelay) subscribe(s *session) {
	r.started.Do(func() {
		r.sessions, r.notices = map[string]*session{}, map[string]map[string]driver.Event{}
		s.client.startInboxWatch(s.client.ctx, driver.Scope{Space: driver.SpaceInbox, Prefix: true, Partial: true, Lazy: true}, r.relay)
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
		delete(r.notices[id], ev.Entry.ID)
		if len(r.notices[id]) == 0 {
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
