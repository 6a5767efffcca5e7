package txstore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// topicLinger is how long a topic stays subscribed after its last subscriber has left. Another one often follows.
const topicLinger = time.Second

// A hub distributes hints to the subscribers in a process. They come from the Notifier, and from the Store's own writes.
type hub struct {
	notifier Notifier // may be nil
	tasks    *lifetime.Group

	mu     sync.Mutex
	topics map[string]*topic
}

// A topic is the state of one topic that has subscribers, or recently had.
type topic struct {
	subscribers map[string]map[*subscriber]struct{} // by ID
	live        bool                                // the Notifier delivers every hint
	removed     [32]string                          // a ring of recently removed IDs
	next        int                                 // the oldest element of removed
	stop        context.CancelFunc
	linger      *time.Timer // nil until the first time that there are no subscribers
}

// A subscriber receives a topic's hints. Its functions are called with hub.mu held, and must not block.
type subscriber struct {
	topic   string
	id      string     // only hints about this ID are delivered; "" selects all hints
	changed func()     // a hint has arrived
	hinted  func(Hint) // replaces changed if it is set; id must be ""
	missed  func()     // hints may have been missed
}

// subscribe adds s, which the caller must unsubscribe. It reports whether the topic is live.
func (h *hub) subscribe(s *subscriber) (live bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := h.topics[s.topic]
	if t == nil {
		t = h.start(s.topic)
	}
	if t.subscribers[s.id] == nil {
		t.subscribers[s.id] = map[*subscriber]struct{}{}
	}
	t.subscribers[s.id][s] = struct{}{}
	if i := slices.Index(t.removed[:], s.id); i >= 0 && s.id != "" { // the hint overtook the reply that reported the entry
		t.removed[i] = "" // if the hint was wrong, the next subscriber must not spin
		s.changed()
	}
	return t.live
}

// start creates a topic. The caller must hold h.mu.
func (h *hub) start(name string) *topic {
	ctx, stop := context.WithCancel(h.tasks.Context())
	t := &topic{subscribers: map[string]map[*subscriber]struct{}{}, stop: stop}
	h.topics[name] = t
	if h.notifier != nil {
		h.tasks.Go(func() { h.listen(ctx, name, t) })
	}
	return t
}

func (h *hub) unsubscribe(s *subscriber) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := h.topics[s.topic]
	delete(t.subscribers[s.id], s)
	if len(t.subscribers[s.id]) == 0 {
		delete(t.subscribers, s.id)
	}
	switch {
	case len(t.subscribers) > 0:
	case t.linger == nil:
		t.linger = time.AfterFunc(topicLinger, func() { h.dropIfUnused(s.topic, t) })
	default:
		t.linger.Reset(topicLinger)
	}
}

func (h *hub) dropIfUnused(name string, t *topic) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(t.subscribers) == 0 && h.topics[name] == t {
		t.stop()
		delete(h.topics, name)
	}
}

// listen keeps a topic subscribed until ctx is done. Subscribers poll while it is not.
func (h *hub) listen(ctx context.Context, name string, t *topic) {
	for backoff := (retry.Backoff{Max: keepalive}); ctx.Err() == nil; backoff.Wait(ctx) {
		err := h.notifier.Listen(ctx, name, func() { h.setLive(t, true) }, func(hint Hint) { h.deliver(name, hint) })
		h.setLive(t, false)
		if errors.Is(err, driver.ErrDenied) || errors.Is(err, driver.ErrClosed) {
			return
		}
	}
}

func (h *hub) setLive(t *topic, live bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if t.live == live {
		return
	}
	t.live = live
	for _, subscribers := range t.subscribers {
		for s := range subscribers {
			s.missed()
		}
	}
}

// isLive reports whether the Notifier delivers every hint on a topic.
func (h *hub) isLive(name string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := h.topics[name]
	return t != nil && t.live
}

func (h *hub) deliver(name string, hint Hint) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := h.topics[name]
	if t == nil || hint == "" {
		return
	}
	for s := range t.subscribers[""] {
		if s.hinted != nil {
			s.hinted(hint)
		} else {
			s.changed()
		}
	}
	id := string(hint[1:])
	if id == "" {
		return
	}
	for s := range t.subscribers[id] {
		s.changed()
	}
	if hint[:1] == Removed {
		t.removed[t.next], t.next = id, (t.next+1)%len(t.removed)
	}
}

// signal returns a channel, and a function that makes it ready without blocking.
func signal() (<-chan struct{}, func()) {
	c := make(chan struct{}, 1)
	return c, func() {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}
