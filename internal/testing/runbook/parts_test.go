package runbook_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

func (w *workload) startParts() {
	first, second, third := w.dial("first client"), w.dial("second client"), w.dial("third client")
	w.startHolder(first, second)
	w.startElection(first, second, third)
	w.startContenders(first, second)
	w.startDetachedHold(first)
	w.startQueue(first, second)
	w.startLimiter(second)
	w.startWatcher(third)
	w.startIdleWatcher(third)
	w.startCommands()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// startHolder holds a lock, with a waiter behind it.
func (w *workload) startHolder(holder, waiter *recipes.Client) {
	hold, err := must(holder.Mutex(w.prefix+"held", nil)).Lock(testwait.Context(w.t))
	require.NoError(w.t, err)
	w.startSuccession(hold.Context(), "holder", holder, w.prefix+"held", hold.Unlock, func(ctx context.Context) error {
		_, err := must(waiter.Mutex(w.prefix+"held", nil)).Lock(ctx)
		return err
	})
}

// startElection elects a leader, with a rival behind it, and observes the election.
func (w *workload) startElection(leader, rival, observer *recipes.Client) {
	name := w.prefix + "election"
	lead, err := must(election.New(leader, name, nil)).Campaign(testwait.Context(w.t), "leader")
	require.NoError(w.t, err)
	w.startSuccession(lead.Context(), "leader", leader, name, lead.Resign, func(ctx context.Context) error {
		_, err := must(election.New(rival, name, nil)).Campaign(ctx, "rival")
		return err
	})
	var latest atomic.Pointer[election.View]
	w.running.Go(func() {
		for view, err := range must(election.New(observer, name, nil)).Observe(w.ctx) {
			w.report("observer", callFailed, err)
			w.report("observer", watchLost, view.Err)
			latest.Store(&view)
		}
	})
	sees := func(value string) func() bool {
		return func() bool { return latest.Load() != nil && latest.Load().Leader.Value == value }
	}
	testwait.Eventually(w.t, "the observer to see the leader", sees("leader"))
	w.endings = append(w.endings, func() { testwait.Eventually(w.t, "the observer to see the rival", sees("rival")) })
}

// startSuccession queues a successor behind a hold. The hold must last, and the successor must wait, until the workload
// finishes.
func (w *workload) startSuccession(held context.Context, part string, c *recipes.Client, name string, release, succeed func(context.Context) error) {
	var released atomic.Bool
	stop := context.AfterFunc(held, func() { w.report(part, violation, context.Cause(held)) })
	succeeded := make(chan struct{})
	w.running.Go(func() {
		defer close(succeeded)
		err := succeed(w.ctx)
		if err == nil && !released.Load() {
			err = errors.New("it has overtaken the " + part)
		}
		w.report(part+"'s successor", violation, err)
	})
	testwait.Eventually(w.t, "the "+part+"'s successor to wait", func() bool {
		o, err := c.Inspect(w.ctx, name)
		return err == nil && len(o.Waiters()) == 1
	})
	w.endings = append(w.endings, func() {
		stop()
		released.Store(true)
		require.NoError(w.t, release(testwait.Context(w.t)))
		testwait.Await(w.t, succeeded, "the "+part+"'s successor")
	})
}

// startContenders passes a lock back and forth.
func (w *workload) startContenders(clients ...*recipes.Client) {
	var holders atomic.Int64
	var token atomic.Uint64
	for i, c := range clients {
		part, mutex := fmt.Sprint("contender ", i+1), must(c.Mutex(w.prefix+"contended", nil))
		w.repeat(part, func(ctx context.Context) error {
			return mutex.Do(ctx, func(ctx context.Context, hold *recipes.Hold) error {
				defer holders.Add(-1)
				if holders.Add(1) > 1 || token.Swap(hold.Token()) >= hold.Token() {
					w.report(part, violation, errors.New("two holders overlap, or the token has not increased"))
				}
				return retry.Sleep(ctx, pause)
			})
		})
	}
}

// startDetachedHold keeps renewing a detached hold.
func (w *workload) startDetachedHold(c *recipes.Client) {
	hold, err := c.AcquireDetached(testwait.Context(w.t), w.prefix+"detached", time.Minute, nil)
	require.NoError(w.t, err)
	w.repeat("detached holder", func(ctx context.Context) error {
		_, err := c.RenewDetached(ctx, hold.Key, time.Minute)
		if errors.Is(err, recipes.ErrLost) {
			w.report("detached holder", violation, err)
		}
		return err
	})
}

// startQueue sends items to a worker. An item's value is the time at which it was put.
func (w *workload) startQueue(producer, worker *recipes.Client) {
	var put, done sync.Map // by ID
	queue := must(recipes.NewQueue[time.Time](producer, w.prefix+"queue", nil))
	w.repeat("producer", func(ctx context.Context) error {
		id, err := queue.Put(ctx, time.Now(), nil)
		if err == nil {
			put.Store(id, true)
		}
		return err
	})
	w.advance("worker", time.Time{})
	w.running.Go(func() {
		err := must(recipes.NewQueue[time.Time](worker, w.prefix+"queue", nil)).Work(w.ctx, func(_ context.Context, item *recipes.Item[time.Time]) error {
			done.Store(item.ID(), true)
			w.advance("worker", item.Value)
			return nil
		}, nil)
		w.report("worker", violation, err)
	})
	w.endings = append(w.endings, func() {
		for id := range put.Range {
			testwait.Eventually(w.t, fmt.Sprint("the worker to get item ", id), func() bool {
				_, ok := done.Load(id)
				return ok
			})
		}
	})
}

// startLimiter takes tokens from a limit that it never reaches.
func (w *workload) startLimiter(c *recipes.Client) {
	limiter := must(ratelimit.New(c, w.prefix+"limit", &ratelimit.Options{
		Config: ratelimit.Config{Rate: ratelimit.PerSecond(1000)}, Timeout: 20 * time.Second, // longer than an election
	}))
	w.repeat("limiter", func(ctx context.Context) error {
		decision, err := limiter.Allow(ctx, "")
		if err != nil {
			return err
		}
		return decision.Err()
	})
}

// startWatcher watches the workload's objects. It makes progress whenever the contended lock changes.
func (w *workload) startWatcher(c *recipes.Client) {
	w.advance("watcher", time.Time{})
	w.running.Go(func() {
		synced := false
		for change, err := range c.Watch(w.ctx, recipes.Filter{Prefix: w.prefix}) {
			w.report("watcher", callFailed, err)
			switch {
			case change.Kind == recipes.WatchLost:
				w.report("watcher", watchLost, change.Err)
				synced = false
			case change.Kind == recipes.WatchSynced:
				synced = true
			case synced && change.Object.Name == w.prefix+"contended":
				w.advance("watcher", time.Now())
			}
		}
	})
}

// startIdleWatcher watches a register that nobody uses, so that only the client's own checks cross its connection.
func (w *workload) startIdleWatcher(c *recipes.Client) {
	w.running.Go(func() {
		for change, err := range c.Watch(w.ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindRegister}, Name: w.prefix + "idle"}) {
			w.report("idle watcher", callFailed, err)
			w.report("idle watcher", watchLost, change.Err)
		}
	})
}

// startCommands runs one "lockctl hold" after another.
func (w *workload) startCommands() {
	run := cli(w.t, w.url)
	w.repeat("command", func(context.Context) error {
		_, stderr, err := run("hold", w.prefix+"command", "--quiet", "--timeout", "30s", "--", "true")
		stderr = strings.TrimSpace(stderr)
		if err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		} else if stderr != "" {
			w.report("command", warned, errors.New(stderr))
		}
		return nil
	})
}
