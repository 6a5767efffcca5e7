//go:build linux

// Package worker implements the client processes of a chaos run. Each worker has one client and several
// loops, and on a database also a lease client. A loop repeatedly acquires a lock or another object, does some work and releases it, and records
// each step in the history.
//
// A worker shuts down on SIGTERM, or when its standard input is closed. Until then, it accepts these commands, one per line:
//
//	stop       release everything, close the client, check for leaked goroutines and exit
//	keep N     hold the next exclusive lock for N milliseconds, or until it is lost
//	clock N    shift the process's wall clock by N seconds, which may be negative
package worker

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/vault"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/testing/wallclock"
	"github.com/lockctl/lockctl/recipes"
)

// Root is the key prefix for all data that a run stores. It is the drivers' default, which the compose console shows.
const Root = etcd.DefaultRoot

// SemaphoreLimit is the limit of every semaphore in a run.
const SemaphoreLimit = 3

// A Loop describes a workload that a worker repeats.
type Loop struct {
	Kind  string // one of the kinds in package history
	Name  string // the object's name
	Times int    // the number of goroutines, which share the object; the default is 1
	// Apart gives each goroutine its own object, and so its own queue entry, as separate processes would have.
	Apart bool
	// Retain is how long the process retains a mutex after unlocking it. See [recipes.MutexOptions].
	Retain time.Duration
	// Pause is the longest pause between iterations. The default is 60 ms.
	Pause time.Duration
	// Steady makes a mutex's holder or an election's leader keep it until the worker stops, while the others wait.
	Steady bool
	// Yield makes the loop rest periodically, at the same time in all processes, so that the other kind of client gets
	// the lock. Lease clients and queue clients rest at different times.
	Yield bool
	// Redial opens a new client for each hold of a mutex, as short commands do.
	Redial bool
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
}

// The shortest stall that is recorded, and how often detectStalls checks for one.
const (
	stallThreshold    = 50 * time.Millisecond
	stallPollInterval = 10 * time.Millisecond
)

// closeTimeout is how long closing the limiters waits for the backend.
const closeTimeout = 10 * time.Second

// A process is a running worker.
type process struct {
	config   Config
	log      *history.Log
	vault    *vault.Client
	client   *recipes.Client
	leases   *recipes.LeaseClient // nil unless a loop needs it
	ops      atomic.Int64
	closers  []func(context.Context) error // run before the client is closed
	nextHold atomic.Int64                  // requested duration of the next exclusive hold, or 0

	mu      sync.Mutex
	session string
}

// An Opener returns a client that uses the mutant driver with the named mutation.
type Opener func(ctx context.Context, name, url string, ttl time.Duration, o recipes.ClientOptions) (*recipes.Client, error)

// Run runs a worker until it is stopped. text is the worker's [Config] as JSON.
func Run(text string, stdin io.Reader, mutant Opener) error {
	var c Config
	if err := json.Unmarshal([]byte(text), &c); err != nil {
		return err
	}
	clock, err := wallclock.Patch()
	if err != nil && !errors.Is(err, wallclock.ErrUnsupported) {
		return err
	}
	events, err := net.Dial("unix", c.Events)
	if err != nil {
		return err
	}
	defer events.Close()
	p := &process{config: c, log: history.NewLog(events, c.Proc)}
	p.log.Add(history.Event{Type: history.Started, PID: os.Getpid()})
	if p.vault, err = vault.Dial(c.Vault, c.Proc, p.log); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var stallDetector sync.WaitGroup
	stallDetector.Go(func() { p.detectStalls(ctx) })

	workCtx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	done := make(chan error, 1)
	go func() { done <- p.work(workCtx, mutant) }()
	go p.readCommands(stdin, clock, stop)
	err = <-done
	stop()
	cancel()
	stallDetector.Wait()
	_ = p.vault.Close() // no request is pending
	last := history.Event{Type: history.Stopped}
	if err != nil {
		last.Err = err.Error()
	}
	if leak := goleak.Find(goleak.IgnoreAnyFunction("github.com/lockctl/lockctl/chaos/internal/worker.(*process).readCommands")); leak != nil {
		last.Leaked = []string{leak.Error()}
	}
	p.log.Add(last)
	return errors.Join(err, p.log.Err())
}

// readCommands executes commands until the input ends or the command is "stop".
func (p *process) readCommands(stdin io.Reader, clock *wallclock.Clock, stop func()) {
	defer stop()
	lines := bufio.NewScanner(stdin)
	for lines.Scan() {
		command, argument, _ := strings.Cut(lines.Text(), " ")
		switch command {
		case "stop":
			return
		case "keep":
			if ms, err := strconv.ParseInt(argument, 10, 64); err == nil {
				p.nextHold.Store(int64(time.Duration(ms) * time.Millisecond))
			}
		case "clock":
			if seconds, err := strconv.ParseInt(argument, 10, 64); err == nil && clock != nil {
				clock.Shift(time.Duration(seconds) * time.Second)
			}
		}
	}
}

// detectStalls records the periods in which the process was not running.
func (p *process) detectStalls(ctx context.Context) {
	ticker := time.NewTicker(stallPollInterval)
	defer ticker.Stop()
	last := history.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		now := history.Now()
		if now-last > stallThreshold {
			p.log.Add(history.Event{T: now, Type: history.Stalled, Since: last})
		}
		last = now
	}
}

// work runs the loops until ctx is canceled, and then closes the client.
func (p *process) work(ctx context.Context, mutant Opener) error {
	if err := p.open(ctx, mutant); err != nil {
		return err
	}
	var loops sync.WaitGroup
	err := p.start(ctx, &loops)
	loops.Wait()
	closeCtx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	for _, closeFunc := range p.closers {
		// A slow backend is not the limiter's fault, and unreturned tokens expire anyway.
		if closeErr := closeFunc(closeCtx); errors.Is(closeErr, recipes.ErrUnavailable) {
			p.log.Add(history.Event{Type: history.Note, Name: p.config.Proc + ": " + closeErr.Error()})
		} else {
			err = errors.Join(err, closeErr)
		}
	}
	if p.leases != nil {
		err = errors.Join(err, p.leases.Close())
	}
	return errors.Join(err, p.client.Close())
}

func (p *process) start(ctx context.Context, loops *sync.WaitGroup) error {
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

// A loop is one goroutine of a worker.
type loop struct {
	*process
	name     string
	rand     *rand.Rand
	maxPause time.Duration // see Loop.Pause
	steady   bool          // see Loop.Steady
	yield    bool          // see Loop.Yield
	lease    bool          // the loop's kind is history.Lease
	giveUpAt time.Duration // when the current operation's context expires; see history.Now
	skipPut  bool          // the loop's previous item is still in the queue
}

func newLoop(p *process, l Loop, i int) *loop {
	name := LoopName(l, i)
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(name)) // never fails
	return &loop{process: p, name: name, steady: l.Steady, yield: l.Yield, lease: l.Kind == history.Lease, maxPause: cmp.Or(l.Pause, 60*time.Millisecond), rand: rand.New(rand.NewPCG(p.config.Seed, hash.Sum64()))}
}

// LoopName returns the name of a loop's i-th goroutine, as it appears in the history.
func LoopName(l Loop, i int) string { return fmt.Sprintf("%s/%s/%d", l.Kind, l.Name, i) }

// A loop that yields rests for yieldTime in each yieldPeriod.
const yieldTime, yieldPeriod = 3 * time.Second, 9 * time.Second

// restTime returns how much longer the loop must rest. The result is not positive if it may run.
func (l *loop) restTime() time.Duration {
	switch {
	case !l.yield:
		return 0
	case l.lease:
		return yieldTime - (history.Now()+yieldPeriod/2)%yieldPeriod
	}
	return yieldTime - history.Now()%yieldPeriod
}

// An action is one iteration of a loop.
type action func(ctx context.Context, l *loop)

func (l *loop) run(ctx context.Context, act action) {
	for ctx.Err() == nil {
		l.pause(ctx, 5*time.Millisecond, l.maxPause)
		if rest := l.restTime(); rest > 0 {
			l.pause(ctx, rest, rest+l.maxPause)
		}
		if ctx.Err() == nil {
			l.recordSession()
			act(ctx, l)
		}
	}
}

// pause sleeps for a random time between minDelay and maxDelay, or until ctx is canceled.
func (l *loop) pause(ctx context.Context, minDelay, maxDelay time.Duration) {
	retry.Sleep(ctx, minDelay+time.Duration(l.rand.Int64N(int64(maxDelay-minDelay))))
}

// oneIn returns true with probability 1/n.
func (l *loop) oneIn(n int) bool { return l.rand.IntN(n) == 0 }

// recordSession records the client's session ID if it has changed.
func (l *loop) recordSession() {
	id := l.client.SessionID()
	l.mu.Lock()
	defer l.mu.Unlock()
	if id != "" && id != l.session {
		l.session = id
		l.log.Add(history.Event{Type: history.Session, ID: id})
	}
}
