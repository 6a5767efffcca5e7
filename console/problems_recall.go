package console

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	// recallAfter is when a console that was started reads its record: by then it has caught up with the service.
	recallAfter = 15 * time.Second
	// recalledFor is for how long elections are missed, see problems.Monitor.
	recalledFor = 24 * time.Hour
	// maxRecalled bounds what is read of a backend.
	maxRecalled = 10_000
)

// recall restores from the history what happened before the console started: acknowledgements, lost locks, and then the
// latest terms of elections.
func (c *Console) recall(ctx context.Context) {
	if c.opts.Record == nil {
		return
	}
	start := c.hub.now()
	var wg sync.WaitGroup
	for _, b := range c.hub.backends {
		wg.Go(func() {
			c.restore(ctx, "acknowledgements", b.name, func() error { return c.recallActs(ctx, b.name, start) })
			c.restore(ctx, "lost locks", b.name, func() error { return c.recallLosses(ctx, b.name, start.Add(-problems.LostFor)) })
			if retry.Sleep(ctx, c.judge.patience) != nil {
				return
			}
			c.restore(ctx, "elections", b.name, func() error { return c.recallTerms(ctx, b.name) })
			// Another console that shares the history may have written a loss just after the first read.
			c.restore(ctx, "lost locks", b.name, func() error { return c.recallLosses(ctx, b.name, start.Add(-clockSlack)) })
		})
	}
	wg.Wait()
}

// restore retries a read of the history until it succeeds or the context is canceled, and warns once.
func (c *Console) restore(ctx context.Context, what, backend string, read func() error) {
	backoff := retry.Backoff{First: time.Second, Last: time.Minute}
	for warned := false; ctx.Err() == nil; warned = true {
		err := read()
		if err == nil || ctx.Err() != nil {
			return
		}
		if !warned {
			c.opts.Warn(fmt.Sprintf("can't restore the %s of %s from the history, retrying: %v", what, backend, err))
		}
		backoff.Pause(ctx)
	}
}

func (c *Console) recallActs(ctx context.Context, backend string, now time.Time) error {
	var acts []recipes.Act
	for a, err := range c.opts.Record.Acts(ctx, record.Query{Backend: c.recorded(backend), Since: now.Add(-longestQuiet), Limit: maxRecalled}) {
		if err != nil {
			return err
		}
		acts = append(acts, a.Act)
	}
	c.judge.heardActs(backend, acts)
	return nil
}

// recallLosses reads all holds since a moment, because the history can't be queried by how a hold ended.
func (c *Console) recallLosses(ctx context.Context, backend string, since time.Time) error {
	if !slices.ContainsFunc(c.opts.Rules, func(r problems.Rule) bool { return r.When == problems.Lost && !r.Off }) {
		return nil
	}
	q := record.Query{Backend: c.recorded(backend), Kinds: []recipes.Kind{recipes.KindLock}, Since: since, Limit: -1}
	for h, err := range c.opts.Record.Holds(ctx, q) {
		if err != nil {
			return err
		}
		c.judge.rememberLoss(backend, h.HoldRecord)
	}
	return nil
}

// recallTerms reads the latest term of each election.
func (c *Console) recallTerms(ctx context.Context, backend string) error {
	last := map[string]recipes.HoldRecord{}
	q := record.Query{Backend: c.recorded(backend), Kinds: []recipes.Kind{recipes.KindElection}, Since: c.hub.now().Add(-recalledFor), Limit: maxRecalled}
	for h, err := range c.opts.Record.Holds(ctx, q) {
		if err != nil {
			return err
		}
		if h.Granted.At.After(last[h.Name].Granted.At) {
			last[h.Name] = h.HoldRecord
		}
	}
	c.judge.remember(backend, slices.Collect(maps.Values(last)))
	return nil
}

// catchingUp is the client that the history follows. The history resumes where it stopped, so only its feed has the holds
// that ended while no console was running. The judge receives those as well, whenever the backend becomes reachable.
type catchingUp struct {
	record.Follower
	backend string
	judge   *judge
}

// Follow implements record.Follower.
func (c catchingUp) Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		for event, err := range c.Follower.Follow(ctx, from) {
			if event.Type == recipes.EventHold && !event.Hold.Ended.Exact() {
				c.judge.rememberLoss(c.backend, event.Hold)
			}
			if !yield(event, err) {
				return
			}
		}
	}
}

// rememberLoss passes a past hold to the monitor if the hold ended with its session.
func (j *judge) rememberLoss(backend string, h recipes.HoldRecord) {
	if h.End != recipes.EndSession {
		return
	}
	at, _ := j.hub.backend(backend)
	j.mu.Lock()
	j.monitor.RememberLoss(source(at), h, j.hub.now())
	j.mu.Unlock()
	j.wake()
}
