package throttle

import (
	"context"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// maxGateTurn is how long one update can keep a client's other updates of the same register waiting.
const maxGateTurn = time.Second

// UpdateGates makes a client's contending updates of a register take turns, in FIFO order. Otherwise, each successful
// write would make all of the others conflict. A register has a gate only from a conflict until its updates have
// finished. The zero value is ready to use.
//
// Gates are only an optimization. If a turn is slow, because of an outage or of the caller's function, the gate opens
// for all of its waiters.
type UpdateGates struct {
	mu    sync.Mutex
	gates map[driver.Queue]*updateGate
}

type updateGate struct {
	turn   chan struct{} // contains a value during a turn
	opened chan struct{} // closed after a slow turn
	users  int           // the updates that have or await a turn; guarded by UpdateGates.mu
}

// An UpdateTurn is one update's passage through a gate.
type UpdateTurn struct {
	gates    *UpdateGates
	register driver.Queue
	gate     *updateGate // nil until the update has joined one
	slow     *time.Timer // opens the gate; nil until the turn starts
}

// Begin starts an update. If the register has a gate, it waits for a turn or until ctx is done. The caller must call End.
func (g *UpdateGates) Begin(ctx context.Context, register driver.Queue) *UpdateTurn {
	t := &UpdateTurn{gates: g, register: register}
	t.await(ctx, false)
	return t
}

// AfterConflict waits for a turn or until ctx is done, unless the update has already passed a gate. It reports whether
// it had to wait, in which case the register has probably changed again.
func (t *UpdateTurn) AfterConflict(ctx context.Context) (waited bool) {
	return t.gate == nil && t.await(ctx, true)
}

func (t *UpdateTurn) await(ctx context.Context, create bool) (waited bool) {
	g := t.gates
	g.mu.Lock()
	t.gate = g.gates[t.register]
	if t.gate == nil {
		if !create {
			g.mu.Unlock()
			return false
		}
		if g.gates == nil {
			g.gates = map[driver.Queue]*updateGate{}
		}
		t.gate = &updateGate{turn: make(chan struct{}, 1), opened: make(chan struct{})}
		g.gates[t.register] = t.gate
	}
	t.gate.users++
	waited = t.gate.users > 1
	g.mu.Unlock()
	select {
	case t.gate.turn <- struct{}{}:
		t.slow = time.AfterFunc(maxGateTurn, t.open)
	case <-t.gate.opened:
	case <-ctx.Done():
	}
	return waited
}

// open releases all waiters. The turn never ends, so a gate opens at most once.
func (t *UpdateTurn) open() {
	t.gates.mu.Lock()
	defer t.gates.mu.Unlock()
	if t.gates.gates[t.register] == t.gate {
		delete(t.gates.gates, t.register)
	}
	close(t.gate.opened)
}

// End lets the next update proceed.
func (t *UpdateTurn) End() {
	if t.gate == nil {
		return
	}
	if t.slow != nil && t.slow.Stop() {
		<-t.gate.turn
	}
	t.gates.mu.Lock()
	defer t.gates.mu.Unlock()
	t.gate.users--
	if t.gate.users == 0 && t.gates.gates[t.register] == t.gate {
		delete(t.gates.gates, t.register)
	}
}
