package console

import (
	"context"
	"fmt"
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
	// recallAfter is for how long a console waits for the history to catch up with a backend.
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
			waiting, cancel := context.WithTimeout(ctx, c.judge.patience)
			defer cancel()
			missed := c.missedTerms(waiting, b.name)
			c.restore(ctx, "elections", b.name, func() error { return c.recallTerms(ctx, b.name, missed) })
			<-waiting.Done()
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
			c.opts.Warn(fmt.Sprintf("cannot restore the %s of %s from the history, retrying: %v", what, backend, err))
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

// missedTerms waits until the history's feed of a backend has caught up, and returns the terms that it has replayed.
func (c *Console) missedTerms(ctx context.Context, backend string) latestTerms {
	for _, w := range c.writers {
		if w.backend.Name == backend {
			select {
			case <-w.client.synced:
			case <-ctx.Done():
			}
			return w.client.terms()
		}
	}
	return nil
}

// recallTerms reads the latest term of each election. The missed terms may not have been written yet.
func (c *Console) recallTerms(ctx context.Context, backend string, missed latestTerms) error {
	last := latestTerms{}
	q := record.Query{Backend: c.recorded(backend), Kinds: []recipes.Kind{recipes.KindElection}, Since: c.hub.now().Add(-recalledFor), Limit: maxRecalled}
	for h, err := range c.opts.Record.Holds(ctx, q) {
		if err != nil {
			return err
		}
		last.add(h.HoldRecord)
	}
	for _, h := range missed {
		last.add(h)
	}
	c.judge.remember(backend, slices.Collect(maps.Values(last)))
	return nil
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
