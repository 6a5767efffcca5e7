package console

import (
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// scopePause is the shortest time between two looks at what has changed.
	scopePause = 20 * time.Millisecond
	// scopeIdle is for how long a picture is kept that nobody asks for. Pages that are open ask for it more often, see
	// pace.renewal.
	scopeIdle = 15 * time.Minute
)

// scopes are the pictures for people who may not see and acknowledge everything: all who have the same view share a hub, which
// follows that of the whole. So no page has to ask what its reader may see.
type scopes struct {
	whole *hub
	judge *judge

	mu        sync.Mutex
	hubs      map[string]*scope // by access.Rights.Scope
	ended     bool
	following sync.WaitGroup
}

type scope struct {
	hub    *hub
	rights access.Rights
	at     uint64    // the revision of the whole that it has
	known  int       // how many backends had been synced at that revision
	asked  time.Time // for the last time
}

func newScopes(whole *hub, j *judge) *scopes {
	return &scopes{whole: whole, judge: j, hubs: map[string]*scope{}}
}

// of returns the picture for people who have these rights, nil if they may see nothing.
func (s *scopes) of(r access.Rights) *hub {
	if r.MayAll(access.See, "", "") && r.MayAll(access.SeeValues, "", "") && r.MayAll(access.Ask, "", "") {
		return s.whole
	}
	var backends []Backend
	for _, b := range s.whole.backends {
		if r.MayIn(access.See, b.name) {
			backends = append(backends, Backend{Name: b.name, Former: b.former, Client: b.client, LocksOnly: b.leases})
		}
	}
	if len(backends) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key := r.Scope()
	seen := s.hubs[key]
	if seen == nil {
		seen = &scope{hub: newHub(backends, s.whole.site, s.whole.now), rights: r}
		seen.hub.linger, seen.hub.quoting = s.whole.linger, s.whole.quoting
		seen.hub.sees = func(backend, name string) bool {
			return name == "" && r.MayIn(access.See, backend) || name != "" && r.May(access.See, backend, name)
		}
		seen.hub.acknowledges = func(p problems.Problem) bool { return mayAcknowledge(r, p) }
		changed := seen.copy(s.whole)
		if !s.ended {
			s.hubs[key] = seen
			s.judge.join(seen.hub)
			s.following.Go(func() { s.follow(key, seen, changed) })
		}
	}
	seen.asked = time.Now()
	return seen.hub
}

// follow keeps a picture up to date until it is not asked for any more, or the console ends.
func (s *scopes) follow(key string, seen *scope, changed <-chan struct{}) {
	defer seen.hub.end()
	defer s.judge.leave(seen.hub)
	idle := time.NewTicker(scopeIdle / 3)
	defer idle.Stop()
	for {
		select {
		case <-s.whole.ctx.Done():
			return
		case <-changed:
			if retry.Sleep(s.whole.ctx, scopePause) != nil {
				return
			}
			changed = seen.copy(s.whole)
		case now := <-idle.C:
			s.mu.Lock()
			if now.Sub(seen.asked) > scopeIdle {
				delete(s.hubs, key)
				s.mu.Unlock()
				return
			}
			s.mu.Unlock()
		}
	}
}

// end waits for the end of all pictures, after that of the whole.
func (s *scopes) end() {
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.following.Wait()
}

// copy takes in what has changed in the whole. The channel that it returns is closed with the next change there.
func (s *scope) copy(whole *hub) (changed <-chan struct{}) {
	all := func(recipes.Object) bool { return true }
	n := whole.news(s.at, all)
	if known := knownBackends(n.backends); known != s.known { // some limiters were withheld until now, see isLimiterKey
		s.known, n = known, whole.news(0, all)
	}
	var seen []visibleCard
	for _, c := range slices.Backward(n.cards) {
		o, past, ok := whole.redactedCard(c, s.rights)
		seen = append(seen, visibleCard{c, o, past, !ok})
	}
	s.hub.copy(n, seen)
	s.at = n.revision
	return n.changed
}

func knownBackends(all []backendView) (n int) {
	for _, b := range all {
		if b.Known {
			n++
		}
	}
	return n
}

// A visibleCard is what a scope may have of a card of the whole.
type visibleCard struct {
	of     *card
	object recipes.Object
	holds  holds
	hidden bool
}

// copy takes in the news of another hub, of whose cards it may have only what is visible.
func (h *hub) copy(n news, visible []visibleCard) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.busy = n.whole // all at once takes less
	there := map[string]bool{}
	for _, v := range visible {
		c := v.of
		b, s := h.backendOf(c.backend.Name), h.slots[c.key]
		if v.hidden { // if it was visible before, it goes
			v.object = recipes.Object{Kind: c.object.Kind, Name: c.object.Name}
		}
		if b == nil || v.object.Gone() && s == nil {
			continue
		}
		there[c.key] = true
		h.put(b, v.object, v.holds, c.stale)
	}
	if n.whole {
		for key, s := range h.slots {
			if o := s.card.object; !there[key] && !o.Gone() {
				h.put(h.backendOf(s.card.backend.Name), recipes.Object{Kind: o.Kind, Name: o.Name}, s.card.holds, false)
			}
		}
		h.busy = false
		h.relistAll()
	}
	before := h.views()
	for _, now := range n.backends {
		if b := h.backendOf(now.Name); b != nil {
			b.state, b.since, b.known, b.err = now.State, now.Since, now.Known, now.Error
		}
	}
	if !slices.Equal(before, h.views()) {
		h.revise()
		h.restate()
	}
}

// backendOf returns the backend of that name, nil if there is none.
func (h *hub) backendOf(name string) *backend {
	for _, b := range h.backends {
		if b.name == name {
			return b
		}
	}
	return nil
}
