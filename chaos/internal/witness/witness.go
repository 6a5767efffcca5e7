// Package witness measures what a sick server costs its clients. It puts clients of each kind on that server while it is
// still healthy, because the workers may all be elsewhere. None of them does anything else: a waiter that also watched its
// queue or sent other requests would have more chances to notice the fault.
package witness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// MaxStart is how long a new client may take to connect and acquire a free lock.
const MaxStart = 2500 * time.Millisecond

const (
	prefix       = "witness-" // of all lock names; no driver escapes it
	callInterval = 500 * time.Millisecond
	setupTimeout = time.Minute
)

// A Config describes the cluster.
type Config struct {
	Servers []string // the client addresses
	Sick    int      // the index of the server that will be sick
	TTL     time.Duration
	// Dial connects a client with default settings to the given addresses.
	Dial func(ctx context.Context, addrs []string) (*recipes.Client, error)
}

// A Report is the result of [Group.Run].
type Report struct {
	Longest  map[string]time.Duration // the longest delay of each kind of client
	Failures []string                 // the first of each kind
}

// String lists the longest delays.
func (r Report) String() string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(r.Longest)) {
		parts = append(parts, fmt.Sprintf("%s %v", kind, r.Longest[kind].Round(10*time.Millisecond)))
	}
	return strings.Join(parts, ", ")
}

// A Group is the set of clients for one fault.
type Group struct {
	config   Config
	ctx      context.Context // canceled by Close
	cancel   context.CancelFunc
	running  sync.WaitGroup
	cleanups []func()

	handoffs [2]*handoff
	kept     *recipes.Hold
	caller   *recipes.Client

	mu     sync.Mutex
	report Report
	failed map[string]bool // by kind
}

// Start connects the clients. The caller must close the group.
func Start(ctx context.Context, config Config) (_ *Group, err error) {
	g := &Group{config: config, report: Report{Longest: map[string]time.Duration{}}, failed: map[string]bool{}}
	g.ctx, g.cancel = context.WithCancel(ctx)
	defer func() {
		if err != nil {
			g.Close()
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()
	healthy, err := config.Dial(ctx, slices.Delete(slices.Clone(config.Servers), config.Sick, config.Sick+1))
	if err != nil {
		return nil, err
	}
	g.cleanups = append(g.cleanups, func() { _ = healthy.Close() }) // the run checks for leftovers
	for i := range g.handoffs {
		g.handoffs[i], err = g.startHandoff(ctx, healthy, fmt.Sprint(prefix, "handoff", i))
		if err != nil {
			return nil, err
		}
	}
	_, err = g.seat(ctx, func(c *recipes.Client) (err error) {
		g.kept, err = lock(ctx, c, prefix+"kept")
		return err
	})
	if err != nil {
		return nil, err
	}
	g.caller, err = g.seat(ctx, func(c *recipes.Client) error { return cycle(ctx, c, prefix+"calls") })
	return g, err
}

// Run measures the delays for the given time, which must be at least three quarters of the TTL. Call it when the fault begins.
func (g *Group) Run(ctx context.Context, length time.Duration) Report {
	var all sync.WaitGroup
	all.Go(func() { g.measureHandoff(ctx, g.handoffs[0], 0, length) })
	all.Go(func() { g.measureHandoff(ctx, g.handoffs[1], length/3, length) }) // a slow server is further behind by then
	repeat := func(kind string, limit time.Duration, call func(ctx context.Context, n int) (time.Duration, error)) {
		for start, n := time.Now(), 0; time.Since(start) < length && ctx.Err() == nil; n++ {
			bounded, cancel := context.WithTimeout(ctx, g.config.TTL)
			took, err := call(bounded, n)
			cancel()
			g.record(kind, took, limit, err)
			retry.Sleep(ctx, callInterval-took)
		}
	}
	all.Go(func() { repeat("new client", MaxStart, g.startClient) })
	all.Go(func() {
		repeat("call", g.config.TTL, func(ctx context.Context, _ int) (time.Duration, error) {
			start := time.Now()
			err := cycle(ctx, g.caller, prefix+"calls")
			return time.Since(start), err
		})
	})
	all.Wait()
	releasing, cancel := context.WithTimeout(ctx, g.config.TTL)
	defer cancel()
	start := time.Now()
	err := cmp.Or(context.Cause(g.kept.Context()), g.kept.Unlock(releasing))
	g.record("holder's release", time.Since(start), g.config.TTL, err)
	return g.report
}

// startClient does what a command does, and returns how long it took to get the lock.
func (g *Group) startClient(ctx context.Context, n int) (time.Duration, error) {
	start := time.Now()
	c, err := g.config.Dial(ctx, g.config.Servers)
	if err != nil {
		return time.Since(start), err
	}
	hold, err := lock(ctx, c, fmt.Sprint(prefix, "new", n)) // a failed client's entry must not delay the next one
	took := time.Since(start)
	if err == nil {
		err = hold.Unlock(ctx)
	}
	return took, errors.Join(err, c.Close())
}

func (g *Group) record(kind string, took, limit time.Duration, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.report.Longest[kind] = max(g.report.Longest[kind], took)
	if err == nil && took > limit {
		err = fmt.Errorf("the limit is %v", limit)
	}
	if err != nil && !g.failed[kind] {
		g.failed[kind] = true
		g.report.Failures = append(g.report.Failures, fmt.Sprintf("%s failed after %v: %v", kind, took.Round(10*time.Millisecond), err))
	}
}

// Close closes the clients.
func (g *Group) Close() {
	g.cancel()
	for _, cleanup := range slices.Backward(g.cleanups) {
		cleanup()
	}
	g.running.Wait()
}

func lock(ctx context.Context, c *recipes.Client, name string) (*recipes.Hold, error) {
	m, err := c.Mutex(name, nil)
	if err != nil {
		return nil, err
	}
	return m.Lock(ctx)
}

// cycle acquires, reads and releases a lock.
func cycle(ctx context.Context, c *recipes.Client, name string) error {
	hold, err := lock(ctx, c, name)
	if err != nil {
		return err
	}
	_, err = c.Inspect(ctx, name)
	return errors.Join(err, hold.Unlock(ctx))
}
