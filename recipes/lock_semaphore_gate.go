package recipes

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A permitGate decides all of a session's pending requests for one semaphore, so that they share reads and watches. Its
// goroutine works in rounds, and exits when no request is left:
//
//  1. Survey the wait queue, and then read the limit. The entries ahead of a request can only disappear, and their
//     weights never change, so this is equivalent to reading both atomically.
//  2. Admit every request whose permits fit.
//  3. Wait on behalf of the first request that is still blocked, the head. Later requests cannot fit before it does.
type permitGate struct {
	session *session
	queue   driver.Queue
	stop    context.CancelFunc // cancels the goroutine's requests

	// Guarded by permitGates.mu.
	tickets   []*ticket          // in wait queue order
	urgent    bool               // a ticket needs a round even if the head stays blocked
	head      *ticket            // set while the gate waits
	interrupt context.CancelFunc // ends the wait for head
	blocker   *driver.Entry      // an entry ahead of the latest head
	limit     int                // as of the latest round
	length    int                // of the wait queue in the latest round, plus the tickets that have joined since
}

// permitGates holds a session's running gates.
type permitGates struct {
	mu      sync.Mutex
	byQueue map[driver.Queue]*permitGate
}

// A ticket asks a gate for one decision. Its fields do not change while the gate has it.
type ticket struct {
	ctx      context.Context // only its values are used
	sem      *Semaphore
	id       string            // of the entry; empty to ask whether a new entry would fit
	revision uint64            // of the entry
	info     permitInfo        // as written to the entry
	stale    bool              // the stored entry may not match info
	patient  bool              // wait if the permits are not free
	survey   []driver.Surveyed // from the creation of the entry, or nil; guarded by permitGates.mu
	decided  chan decision     // buffered
}

// A decision is a gate's reply to a ticket. A patient ticket that does not fit must record limit in its entry, because
// the entry looks like a holder's.
type decision struct {
	fits          bool
	total         int64         // the permits up to and including the ticket's
	limit         int           // 0 if it was not read
	hasSuccessors bool          // other entries may be waiting for the ticket's
	blocker       *driver.Entry // an entry ahead, if the ticket does not fit and one is known
	err           error
}

// maxSemaphoreEntries limits a semaphore's holders plus waiters. ZooKeeper lists them in one reply, and clients refuse
// replies above 1 MB, or about 17,000 entries.
const maxSemaphoreEntries = 10_000

// decide passes t to the semaphore's gate, and blocks until the gate replies or ctx is done.
func (s *session) decide(ctx context.Context, t *ticket) decision {
	t.ctx, t.decided = ctx, make(chan decision, 1)
	if t.id == "" {
		t.revision = math.MaxUint64
	}
	g := s.joinGate(t)
	if g == nil {
		return decision{err: driver.ErrClosed}
	}
	select {
	case d := <-t.decided:
		return d
	case <-ctx.Done():
		s.gates.mu.Lock()
		defer s.gates.mu.Unlock()
		g.removeLocked(t)
		return decision{blocker: g.blocker, err: ctx.Err()}
	}
}

// joinGate adds t to its gate, and starts the gate if necessary. It returns nil if the client is closed.
func (s *session) joinGate(t *ticket) *permitGate {
	s.gates.mu.Lock()
	defer s.gates.mu.Unlock()
	g := s.gates.byQueue[t.sem.queue]
	if g == nil {
		ctx, stop := context.WithCancel(s.ctx)
		g = &permitGate{session: s, queue: t.sem.queue, stop: stop}
		if !s.client.spawn(func() { g.run(ctx) }) {
			stop()
			return nil
		}
		s.gates.byQueue[g.queue] = g
	}
	i, _ := slices.BinarySearchFunc(g.tickets, t.revision, func(t *ticket, r uint64) int { return cmp.Compare(t.revision, r) })
	g.tickets = slices.Insert(g.tickets, i, t)
	g.length = max(g.length+1, len(t.survey))
	g.urgent = g.urgent || !t.patient || g.limit > 0 && t.info.Permits > g.limit || g.length > maxSemaphoreEntries
	if !g.interruptIfNeededLocked() && g.head != nil {
		t.survey = nil // no round will use it soon, and it is large
	}
	return g
}

// removeLocked removes t, and reports whether the gate still had it. The last ticket takes the gate with it.
func (g *permitGate) removeLocked(t *ticket) bool {
	i := slices.Index(g.tickets, t)
	if i < 0 {
		return false
	}
	g.tickets = slices.Delete(g.tickets, i, i+1)
	if len(g.tickets) == 0 {
		delete(g.session.gates.byQueue, g.queue)
		g.stop()
	}
	g.interruptIfNeededLocked()
	return true
}

// interruptIfNeededLocked ends the wait for the head if a ticket needs another round, and reports whether it did.
func (g *permitGate) interruptIfNeededLocked() bool {
	if g.head == nil || !g.urgent && len(g.tickets) > 0 && g.tickets[0] == g.head {
		return false
	}
	g.interrupt()
	g.head = nil
	return true
}

// reply removes t and sends it d, unless its caller has stopped waiting.
func (g *permitGate) reply(t *ticket, d decision) {
	g.session.gates.mu.Lock()
	defer g.session.gates.mu.Unlock()
	if g.removeLocked(t) {
		t.decided <- d
	}
}

// run runs rounds until no ticket is left. ctx is canceled at that point, or when the session ends.
func (g *permitGate) run(ctx context.Context) {
	for watch := false; ; {
		r := g.startRound()
		if r == nil {
			return
		}
		// Traces attribute a shared request to the first caller.
		roundCtx, cancel := context.WithCancel(context.WithoutCancel(r.tickets[0].ctx))
		stop := context.AfterFunc(ctx, cancel)
		var err error
		watch, err = r.run(roundCtx, cancel, watch)
		stop()
		cancel()
		if err = cmp.Or(ctx.Err(), err); err != nil {
			for _, t := range r.tickets { // each caller decides whether to retry
				g.reply(t, decision{err: err})
			}
		}
	}
}

// startRound returns a round for the current tickets, or nil if there are none.
func (g *permitGate) startRound() *permitRound {
	g.session.gates.mu.Lock()
	defer g.session.gates.mu.Unlock()
	if len(g.tickets) == 0 {
		return nil
	}
	g.head, g.urgent = nil, false
	// The survey of the newest entry includes all of the others.
	r := &permitRound{gate: g, tickets: slices.Clone(g.tickets), entries: g.tickets[len(g.tickets)-1].survey}
	for _, t := range g.tickets {
		t.survey = nil
	}
	return r
}
