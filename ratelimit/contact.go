package ratelimit

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// All keys and limiters of a client follow one rule. Decisions wait for the store until it has been silent for Options.Timeout,
// which covers a leader election. That establishes an outage, and decisions are then immediate until any round gets a reply.
//
// A silence starts only with a failed round, so an idle client has none. That round's bucket keeps probing the store, so a
// silence also ends without any callers.

// A contact tracks whether the rounds of a client's limiters reach the store. It is safe for concurrent use.
type contact struct {
	silence atomic.Pointer[silence] // nil unless a round has failed since the last reply; written only while mu is held

	mu        sync.Mutex
	repliedAt time.Time
	silenced  chan struct{} // closed when the next silence starts; nil unless watch needs it
}

// A silence is a period without a reply. It is immutable.
type silence struct {
	since  time.Time
	cause  *outageError
	prober *rounds
}

// contacts maps a weak pointer to each client to its *contact.
var contacts sync.Map

func contactOf(c *recipes.Client) *contact {
	key := weak.Make(c)
	shared, loaded := contacts.LoadOrStore(key, new(contact))
	if !loaded {
		runtime.AddCleanup(c, func(key weak.Pointer[recipes.Client]) { contacts.Delete(key) }, key)
	}
	return shared.(*contact)
}

// isUnanswered reports whether err shows that the store could not be reached. A full store or limiter only has the same effect.
func isUnanswered(err error) bool {
	return err != nil && isTemporary(err) && !isConflict(err) && !errors.Is(err, driver.ErrRefused) && !errors.Is(err, recipes.ErrFull)
}

func (c *contact) recordReply() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.repliedAt = time.Now()
	c.silence.Store(nil)
}

// recordFailure starts a silence with r as its prober, unless there is one. began is the start of r's failed round.
func (c *contact) recordFailure(r *rounds, began time.Time, cause *outageError) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.silence.Load() != nil {
		return
	}
	if c.repliedAt.After(began) {
		began = c.repliedAt
	}
	c.silence.Store(&silence{began, cause, r})
	if c.silenced != nil {
		close(c.silenced)
		c.silenced = nil
	}
}

// isProber reports whether r must keep probing the store.
func (c *contact) isProber(r *rounds) bool {
	s := c.silence.Load()
	return s != nil && s.prober == r
}

// dropProber ends the silence if r is its prober, because nothing would notice its end otherwise.
func (c *contact) dropProber(r *rounds) {
	if !c.isProber(r) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isProber(r) {
		c.silence.Store(nil)
	}
}

// watch returns the current silence or, if there is none, a channel that is closed when the next one starts.
func (c *contact) watch() (*silence, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.silence.Load(); s != nil {
		return s, nil
	}
	if c.silenced == nil {
		c.silenced = make(chan struct{})
	}
	return nil, c.silenced
}

// repliedWithin reports whether the latest reply is at most d old.
func (c *contact) repliedWithin(d time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.repliedAt) <= d
}

// outage returns the client's silence if it has lasted for Options.Timeout, and otherwise nil.
func (l *Limiter) outage() *silence {
	if s := l.contact.silence.Load(); s != nil && time.Since(s.since) >= l.opts.Timeout {
		return s
	}
	return nil
}

// briefTimeout returns how long to wait for the store where an election need not be covered.
func (l *Limiter) briefTimeout() time.Duration { return min(l.opts.Timeout, maxBriefTimeout) }
