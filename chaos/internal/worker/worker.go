// Package worker implements the client processes of a chaos run or a simulation. Each worker has one client and several
// loops, and on a database also a lease client. A loop repeatedly acquires a lock or another object, does some work and
// releases it, and records each step in the history.
package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/vault"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// SemaphoreLimit is the limit of every semaphore in a run.
const SemaphoreLimit = 3

// CheckOptions returns the options of the checks that depend on the workloads.
func CheckOptions() check.Options {
	limit := LimiterConfig("") // all limiters have the same rate and burst
	return check.Options{
		Limit: SemaphoreLimit, RoundSize: RoundSize,
		Rate: float64(limit.Rate.Tokens) / limit.Rate.Per.Seconds(), Burst: float64(limit.Burst + limit.Slack),
	}
}

// A Config configures a worker.
type Config struct {
	Proc string
	URL  string
	// LeaseURL is the backend URL for loops of the kind [history.Lease].
	LeaseURL string
	// TTL and CloseTimeout are options of the client, where 0 selects the driver's default.
	TTL, CloseTimeout time.Duration
	Seed              uint64
	Events            string // the Unix socket of the history recorder
	Vault             string // the Unix socket of the vault
	Loops             []Loop
	Mutant            string // the mutation to test, if any; on etcd, it replaces the real driver
	// On average, one in every Long holds is a long hold, which lasts up to LongFor.
	Long    int
	LongFor time.Duration
	// ExactClocks means that no wall clock is ever shifted, so all processes agree on when a freeze expires.
	ExactClocks bool
}

// closeTimeout is how long closing the limiters waits for the backend.
const closeTimeout = 10 * time.Second

// A Dialer opens a worker's clients.
type Dialer interface {
	// Dial opens the worker's main client.
	Dial(ctx context.Context) (*recipes.Client, error)
	// Redial opens an additional client. It never uses a mutant driver.
	Redial(ctx context.Context) (*recipes.Client, error)
	// DialLeases opens a lease client of the same database.
	DialLeases(ctx context.Context) (*recipes.LeaseClient, error)
}

// A Process is a running worker. Call Open, Work and Close in that order. The other methods are safe to call during Work.
type Process struct {
	config       Config
	log          history.Recorder
	vault        *vault.Client
	dialer       Dialer
	client       *recipes.Client
	leases       *recipes.LeaseClient // nil unless a loop needs it
	ops          atomic.Int64
	closers      []func(context.Context) error // run before the client is closed
	nextHold     atomic.Int64                  // requested duration of the next exclusive hold, or 0
	calm, closed atomic.Bool
	resting      atomic.Pointer[func(loop string) bool] // see SetResting

	mu      sync.Mutex
	session string
}

// New returns a worker. It does not use the URLs, sockets and client options in c.
func New(c Config, log history.Recorder, v *vault.Client, dialer Dialer) *Process {
	return &Process{config: c, log: log, vault: v, dialer: dialer}
}

// Open opens the worker's clients. It retries for as long as the backend is unreachable.
func (p *Process) Open(ctx context.Context) (err error) {
	p.client, err = untilReachable(ctx, p.dialer.Dial)
	if err != nil || !slices.ContainsFunc(p.config.Loops, func(l Loop) bool { return l.Kind == history.Lease || l.Leases }) {
		return err
	}
	p.leases, err = untilReachable(ctx, p.dialer.DialLeases)
	if err != nil {
		return errors.Join(err, p.client.Close())
	}
	return nil
}

func untilReachable[C any](ctx context.Context, dial func(context.Context) (C, error)) (C, error) {
	for {
		client, err := dial(ctx)
		if !errors.Is(err, recipes.ErrUnavailable) || retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return client, err
		}
	}
}

// Client returns the worker's main client.
func (p *Process) Client() *recipes.Client { return p.client }

// SetCalm stops or resumes long holds, breaks and new freezes, which can cause or hide a lack of progress.
func (p *Process) SetCalm(calm bool) { p.calm.Store(calm) }

// SetResting keeps each loop from starting another iteration while rests returns true for its [LoopName]. The loops call rests
// concurrently. If it is nil, none rests.
func (p *Process) SetResting(rests func(loop string) bool) { p.resting.Store(&rests) }

func (p *Process) rests(loop string) bool {
	rests := p.resting.Load()
	return rests != nil && *rests != nil && (*rests)(loop)
}

// Work runs the loops until ctx is canceled.
func (p *Process) Work(ctx context.Context) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	return p.start(ctx, &loops)
}

// Close closes the limiters and the clients.
func (p *Process) Close() (err error) {
	closeCtx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	for _, closeFunc := range p.closers {
		// A slow backend is not the limiter's fault, and unreturned tokens expire anyway.
		if closeErr := closeFunc(closeCtx); errors.Is(closeErr, recipes.ErrUnavailable) || p.isClosedError(closeErr) {
			p.log.Add(history.Event{Type: history.Note, Name: p.config.Proc + ": " + closeErr.Error()})
		} else {
			err = errors.Join(err, closeErr)
		}
	}
	return errors.Join(err, p.CloseClients())
}

// CloseClients closes the clients, even if the loops still hold and wait for locks.
func (p *Process) CloseClients() (err error) {
	p.closed.Store(true)
	if p.leases != nil {
		err = p.leases.Close()
	}
	return errors.Join(err, p.client.Close())
}

// isClosedError reports whether err is the expected result of CloseClients.
func (p *Process) isClosedError(err error) bool {
	return p.closed.Load() && errors.Is(err, recipes.ErrClosed)
}

func (p *Process) start(ctx context.Context, loops *sync.WaitGroup) error {
	for _, l := range p.config.Loops {
		if l.Kind == Drain {
			return p.drain(ctx, l.Name)
		}
		var shared action
		for i := range max(1, l.Times) {
			if i == 0 || l.Apart {
				var err error
				if shared, err = p.newAction(ctx, l, loops); err != nil {
					return fmt.Errorf("%s %q: %w", l.Kind, l.Name, err)
				}
			}
			loop, act := newLoop(p, l, i), shared
			loops.Go(func() { loop.run(ctx, act) })
		}
	}
	return nil
}
