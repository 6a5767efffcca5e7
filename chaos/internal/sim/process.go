package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/vault"
	"github.com/lockctl/lockctl/chaos/internal/worker"
	"github.com/lockctl/lockctl/recipes"
)

// A process is the environment of one simulated worker process. It implements history.Recorder and worker.Dialer.
type process struct {
	*recorder
	run        *run
	index      int // of the worker
	generation int // counts the worker's processes
	name       string
	options    recipes.LeaseOptions
	ledger     traceLedger
	link       *link
	worker     *worker.Process

	cancel context.CancelFunc // stops the loops
	done   chan struct{}      // closed when the loops have stopped

	restarted atomic.Bool // a fault has begun to replace the process

	mu     sync.Mutex
	killed bool
}

// start starts a process. Half of the processes are traced, and half have an adaptive TTL.
func (r *run) start(index, generation int, loops []worker.Loop) *process {
	p := &process{recorder: r.log, run: r, index: index, generation: generation, name: fmt.Sprintf("w%d.%d", index+1, generation), done: make(chan struct{})}
	random := rand.New(rand.NewPCG(r.seed, uint64(index<<16|generation)))
	p.link = newLink(r, random.Uint64())
	p.link.oldSchema, p.link.clock = index == 1, &r.clocks[index]
	p.options = recipes.LeaseOptions{TTL: r.ttl, MaxTTL: pick(random, 0, r.maxTTL()), Client: recipes.ClientOptions{
		Owner: recipes.Owner{Program: "sim", Host: "sim", PID: 1, User: "sim", Label: p.name}, BreakGrace: r.breakGrace, Trace: pick(random, nil, p.ledger.trace()),
	}}
	p.Add(history.Event{Type: history.Started, TTL: max(r.ttl, p.options.MaxTTL), Name: fmt.Sprintf("adaptive TTL %t, traced %t", p.options.MaxTTL != 0, p.options.Client.Trace != nil)})
	config := worker.Config{Proc: p.name, Seed: random.Uint64(), Loops: loops, Long: r.long, LongFor: time.Second, ExactClocks: true}
	p.worker = worker.New(config, p, vault.NewClient(p.access, p), p)
	var ctx context.Context
	ctx, p.cancel = context.WithCancel(context.Background())
	if err := p.worker.Open(ctx); err != nil {
		panic(err) // it sends no requests, so the options are invalid
	}
	r.background.Go(func() {
		defer close(p.done)
		if err := p.worker.Work(ctx); err != nil {
			r.log.violation("worker", "%s exited: %v", p.name, err)
		}
	})
	return p
}

func (p *process) Dial(context.Context) (*recipes.Client, error) {
	return p.run.backend.open(p.link, p.options)
}

func (p *process) Redial(ctx context.Context) (*recipes.Client, error) { return p.Dial(ctx) }

func (p *process) DialLeases(context.Context) (*recipes.LeaseClient, error) {
	return p.run.backend.openLeases(p.link, p.options)
}

func (p *process) Add(e history.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e.Proc = p.name
	if !p.killed {
		p.recorder.Add(e)
	}
	p.killed = p.killed || e.Type == history.Killed
}

// access executes a request to the vault. A pause delays it, so the holder may have lost its lock by then.
func (p *process) access(request vault.Request) (vault.Reply, error) {
	p.link.awaitEnd(context.Background(), pause)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.killed {
		return vault.Reply{}, errReset
	}
	return p.run.vault.Do(request), nil
}

// kill cuts the process off from the store, the vault and the history. Its goroutines continue until exit is called.
func (p *process) kill() {
	p.Add(history.Event{Type: history.Killed})
	p.link.inject(disconnect)
}

// stop stops the loops, and leaves the clients open.
func (p *process) stop() {
	p.cancel()
	p.run.await("the loops of "+p.name, func() { <-p.done })
}

// exit stops the loops and closes the clients. Unless the link is healthy, the store need not confirm that.
func (p *process) exit(healthy bool) {
	p.stop()
	p.run.await("Close in "+p.name, func() {
		last := history.Event{Type: history.Stopped}
		if err := p.worker.Close(); err != nil && (healthy || !errors.Is(err, recipes.ErrUnavailable)) {
			last.Err = err.Error()
		}
		p.Add(last)
		if err := p.ledger.check(); err != nil {
			p.violation("trace", "%s: %v", p.name, err)
		}
	})
}
