package delivery

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A Fault is what happens to one request. Each has two halves: the first when the client sends the
// request, and the second at a later step of the scenario.
type Fault int

// The faults that a Gate can apply.
const (
	// None delivers the request and its reply normally.
	None Fault = iota
	// Delayed holds the request back while the client waits, then delivers it normally.
	Delayed
	// ReplyLost delivers the request and withholds the reply, then fails the client's call.
	ReplyLost
	// Late fails the client's call at once, then delivers the request, after any retries.
	Late
	// Twice delivers the request normally, then delivers a copy.
	Twice
	// Severed is like ReplyLost, but also holds back all further requests, and then fails them. To the other clients, the client
	// has died after the request.
	Severed
)

func (f Fault) String() string {
	return [...]string{"none", "delayed", "reply lost", "late", "twice", "severed"}[f]
}

// ErrCut is returned by Gate.Pass when the client must see a connection failure instead of a reply.
var ErrCut = errors.New("connection cut by the test")

// A Request is one request of the client under test, as a protocol adapter presents it to a Gate.
type Request struct {
	// Name identifies the kind of request in test output, such as "Txn" or "setData".
	Name string
	// Write is set if the request can change the store. Reads are only ever Delayed or Severed.
	Write bool
	// AtMostOnce is set for a write that neither the network nor the client library can duplicate.
	AtMostOnce bool
	// Routine is set for a write that stores no recipe data, such as the creation of a parent node. Only soak tests
	// apply faults to it, and only at the likely steps.
	Routine bool
	// Send delivers the request. With ReplyLost it must not let the reply reach the client, and
	// returns once the server has processed the request.
	Send func(Fault)
	// Replay delivers a copy of a write, discards the reply, and returns once the server has processed
	// or rejected the copy. It is called after Pass has returned, from another goroutine.
	Replay func()
}

// A Gate sits between one client and its server, and applies a fault to one request. It is safe
// for concurrent use.
type Gate struct {
	mu       sync.Mutex
	armed    bool
	fault    Fault
	target   requestID
	step     int
	log      []seenRequest
	hit      *seenRequest
	replay   func()
	stalled  bool
	down     bool // all requests are cut
	released bool
	finished chan struct{} // closed when released is set
	inFlight int
	active   time.Time
}

// A requestID identifies a request across the runs of a scenario, in which renewals and polls occur at different times.
type requestID struct {
	name  string
	write bool
	step  int // the scenario step during which it was sent
	n     int // the number of earlier requests of its kind since that step started
}

type seenRequest struct {
	requestID
	atMostOnce bool
	routine    bool
}

func newGate(fault Fault, target requestID) *Gate {
	return &Gate{fault: fault, target: target, finished: make(chan struct{})}
}

// Pass delivers a request, with the fault if it is the chosen one. It returns nil if the client
// should receive the reply. Otherwise it returns ErrCut or the context's error, and the adapter must
// fail the client's call as a broken connection would.
func (g *Gate) Pass(ctx context.Context, r Request) error {
	if g.disconnected() {
		return ErrCut
	}
	if g.severed() {
		_ = g.stall(ctx) // the request is lost either way
		return ErrCut
	}
	fault := g.admit(r)
	defer g.update(func() { g.inFlight-- })
	switch fault {
	case Delayed:
		if err := g.stall(ctx); err != nil {
			return err
		}
	case ReplyLost, Severed:
		r.Send(ReplyLost)
		_ = g.stall(ctx) // the reply is lost either way
		return ErrCut
	case Late:
		g.update(func() { g.replay = r.Replay })
		return ErrCut
	case Twice:
		defer g.update(func() { g.replay = r.Replay })
	}
	r.Send(fault)
	return nil
}

// admit counts the request and returns its fault.
func (g *Gate) admit(r Request) Fault {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inFlight++
	g.active = time.Now()
	if !g.armed {
		return None
	}
	seen := seenRequest{g.identify(r, g.step), r.AtMostOnce, r.Routine}
	chosen := g.step >= g.target.step && g.identify(r, g.target.step) == g.target // a background request can slip into a later step
	g.log = append(g.log, seen)
	if g.fault == None || !chosen || g.fault == Twice && r.AtMostOnce {
		return None
	}
	g.hit = &seen
	return g.fault
}

// identify returns the ID of a new request, counting from the start of step. The caller holds g.mu.
func (g *Gate) identify(r Request, step int) requestID {
	id := requestID{name: r.Name, write: r.Write, step: step}
	for _, seen := range g.log {
		if seen.name == r.Name && seen.write == r.Write && seen.step >= step {
			id.n++
		}
	}
	return id
}

// stall blocks the request until the fault's second half.
func (g *Gate) stall(ctx context.Context) error {
	g.update(func() { g.stalled = !g.released })
	defer g.update(func() { g.stalled = false })
	select {
	case <-g.finished:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startStep attributes the following requests to a step. Requests before the first step are not counted.
func (g *Gate) startStep(step int) {
	g.update(func() { g.armed, g.step = true, step })
}

// unfinished reports whether the first half of the fault has happened and the second has not.
func (g *Gate) unfinished() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.hit != nil && (g.replay != nil || !g.released)
}

// finish runs the second half of the fault, if it is pending.
func (g *Gate) finish() {
	g.mu.Lock()
	replay := g.replay
	g.replay = nil
	if g.hit != nil && !g.released {
		g.released, g.stalled, g.active = true, false, time.Now()
		close(g.finished)
	}
	g.mu.Unlock()
	if replay != nil {
		replay()
	}
}

// disarm lets all further requests pass, and completes a pending fault.
func (g *Gate) disarm() {
	g.update(func() { g.armed, g.down = false, false })
	g.finish()
}

// disconnect cuts all requests until the gate is disarmed.
func (g *Gate) disconnect() { g.update(func() { g.down = true }) }

func (g *Gate) disconnected() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.down
}

// blocked reports whether the fault is holding up a request.
func (g *Gate) blocked() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.stalled || g.severedLocked()
}

func (g *Gate) severed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.severedLocked()
}

func (g *Gate) severedLocked() bool { return g.fault == Severed && g.hit != nil && !g.released }

// idle reports whether the client has had no request in flight for the duration.
func (g *Gate) idle(d time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.inFlight == 0 && time.Since(g.active) >= d
}

// requests returns the counted requests, and the one that got the fault or nil.
func (g *Gate) requests() (all []seenRequest, hit *seenRequest) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return append(all, g.log...), g.hit
}

func (g *Gate) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	g.active = time.Now()
}
