package blockers

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// A probe costs a connection and two commits per holder, so these limits apply however many users look at locks.
const (
	probeInterval = 15 * time.Second // between probes of the same holders
	minHoldAge    = 5 * time.Second  // a holder that has just acquired its lock is evidently alive
	maxProbed     = 32               // holders of one lock
	maxRunning    = 8                // locks that are probed at once
)

// ErrReadOnly is the [Liveness.Err] of a backend to which the console does not write.
var ErrReadOnly = errors.New("the console is read-only")

// Liveness is what is known about whether the holders of a lock are alive. It omits detached holds, which have no process.
type Liveness struct {
	At         time.Time       // when the latest probe finished
	Responding int             // the number of holders that answered it
	Silent     []recipes.Entry // the holders that did not; see recipes.Client.Probe
	Unknown    int             // the number of holders that could not be probed
	Err        error           // why they could not
	Pending    int             // the number of holders that are being probed for the first time
}

// A Prober probes the holders of the locks that users look at, and shares the results. It is safe for concurrent use.
type Prober struct {
	model    *live.Model
	backends map[string]Connector
	do       func(func(context.Context) error) error

	mu      sync.Mutex
	results map[lockID]probeResult
	running map[lockID]chan struct{} // closed when the result is stored
}

// A Connector opens a client with write access to a backend.
type Connector func(context.Context) (*operate.Client, error)

type lockID struct{ backend, name string }

type probeResult struct {
	at      time.Time
	answers map[string]error // by entry ID; nil if the holder responded
}

var errSilent = errors.New("the holder did not respond")

// NewProber returns a prober for the backends of an unrestricted model. backends omits those that are read-only. do runs
// a probe with a context that has a deadline, and that is canceled when the console stops.
func NewProber(model *live.Model, backends map[string]Connector, do func(func(context.Context) error) error) *Prober {
	return &Prober{model: model, backends: backends, do: do, results: map[lockID]probeResult{}, running: map[lockID]chan struct{}{}}
}

// holders returns the holders of a lock that are expected to respond, and whether one of them has held it for minHoldAge.
func (p *Prober) holders(id lockID) (holders []recipes.Entry, aged bool) {
	s := p.model.Object(id.backend, recipes.Object{Kind: recipes.KindLock, Name: id.name})
	if s.Stale || s.Backend.Leases {
		return nil, false
	}
	for _, e := range s.Object.Holders()[:min(s.Object.Holding, maxProbed)] {
		if !e.IsDetached() && !e.IsDetachedWaiter() {
			holders = append(holders, e)
		}
	}
	return holders, p.model.Now().Sub(s.Object.HeldSince) >= minHoldAge
}

// start probes a lock's holders in the background, unless there is a recent result. If a user is waiting, it also probes
// new holders. The channel is closed when there is nothing more to wait for.
func (p *Prober) start(id lockID, waiting bool) <-chan struct{} {
	holders, aged := p.holders(id)
	p.mu.Lock()
	defer p.mu.Unlock()
	if done := p.running[id]; done != nil {
		return done
	}
	done, last := make(chan struct{}), p.results[id]
	unprobed := slices.ContainsFunc(holders, func(e recipes.Entry) bool { _, ok := last.answers[e.ID]; return !ok })
	age := p.model.Now().Sub(last.at)
	due := age >= probeInterval || age >= minHoldAge && unprobed || waiting && unprobed
	if !due || len(holders) == 0 || !aged && !waiting || p.backends[id.backend] == nil || len(p.running) == maxRunning {
		close(done)
		return done
	}
	p.running[id] = done
	go func() {
		defer close(done)
		result := p.probe(id, holders)
		p.mu.Lock()
		defer p.mu.Unlock()
		maps.DeleteFunc(p.results, func(_ lockID, r probeResult) bool { return p.model.Now().Sub(r.at) > 2*probeInterval })
		p.results[id] = result
		delete(p.running, id)
	}()
	return done
}

func (p *Prober) probe(id lockID, holders []recipes.Entry) probeResult {
	answers := make([]error, len(holders))
	err := p.do(func(ctx context.Context) error {
		client, err := p.backends[id.backend](ctx)
		if err != nil {
			return err
		}
		defer client.Close()
		if client.Recipes == nil {
			return errors.ErrUnsupported
		}
		var probes sync.WaitGroup
		for i, e := range holders {
			probes.Go(func() {
				responded, err := client.Recipes.Probe(ctx, id.name, e)
				answers[i] = err
				if err == nil && !responded {
					answers[i] = errSilent
				}
			})
		}
		probes.Wait()
		return nil
	})
	result := probeResult{p.model.Now(), map[string]error{}}
	for i, e := range holders {
		result.answers[e.ID] = errors.Join(err, answers[i])
	}
	return result
}

// liveness applies the latest result to the lock's current holders, because a holder that has exited is silent too.
func (p *Prober) liveness(id lockID) (l Liveness) {
	holders, _ := p.holders(id)
	if p.backends[id.backend] == nil {
		return Liveness{Unknown: len(holders), Err: ErrReadOnly}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	result := p.results[id]
	l.At = result.at
	for _, e := range holders {
		switch err, probed := result.answers[e.ID]; {
		case !probed || p.model.Now().Sub(result.at) > 2*probeInterval:
			if p.running[id] != nil {
				l.Pending++
			}
		case err == nil:
			l.Responding++
		case errors.Is(err, errSilent):
			l.Silent = append(l.Silent, e)
		default:
			l.Unknown, l.Err = l.Unknown+1, err
		}
	}
	return l
}
