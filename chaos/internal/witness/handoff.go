package witness

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

var errUnaware = errors.New("it has not learned of the release")

// A handoff is a lock that is held through a healthy server, and has a waiter and observers on the sick one.
type handoff struct {
	hold    *recipes.Hold
	results map[string]<-chan error // by kind of client; receives when the client has learned of the release
}

func (g *Group) startHandoff(ctx context.Context, healthy *recipes.Client, name string) (*handoff, error) {
	hold, err := lock(ctx, healthy, name)
	if err != nil {
		return nil, err
	}
	granted := make(chan error, 1)
	h := &handoff{hold: hold, results: map[string]<-chan error{"waiter": granted}}
	waiter, err := g.seat(ctx, func(c *recipes.Client) error {
		_, err := c.Inspect(ctx, name)
		return err
	})
	if err != nil {
		return nil, err
	}
	g.running.Go(func() {
		_, err := lock(g.ctx, waiter, name) // Close releases it
		granted <- err
	})
	for kind, filter := range map[string]recipes.Filter{ // on ZooKeeper, they use different connections
		"observer": {Kinds: []recipes.Kind{recipes.KindMutex}, Name: name}, "prefix observer": {Prefix: name},
	} {
		_, err := g.seat(ctx, func(c *recipes.Client) (err error) {
			h.results[kind], err = g.observe(ctx, c, filter)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return h, nil
}

// observe returns once c has seen the lock's holder and waiter. The channel receives when the holder has left.
func (g *Group) observe(ctx context.Context, c *recipes.Client, filter recipes.Filter) (<-chan error, error) {
	queued, result := make(chan struct{}), make(chan error, 1)
	g.running.Go(func() {
		holder := ""
		for change, err := range c.Watch(g.ctx, filter) {
			switch entries := change.Object.Entries; {
			case err != nil:
				result <- err
				return
			case change.Kind != recipes.ObjectChanged:
			case holder == "" && len(entries) == 2:
				holder = entries[0].ID
				close(queued)
			case holder != "" && (len(entries) == 0 || entries[0].ID != holder):
				result <- nil
				return
			}
		}
	})
	select {
	case <-queued:
		return result, nil
	case err := <-result:
		return nil, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// measureHandoff releases the lock after delay, and records how long each client takes to find out. It gives up at the end of
// the fault, or at the limit if that is later.
func (g *Group) measureHandoff(ctx context.Context, h *handoff, delay, length time.Duration) {
	if retry.Sleep(ctx, delay) != nil {
		return
	}
	limit := g.config.TTL / 2
	ctx, cancel := context.WithTimeout(ctx, max(length-delay, limit))
	defer cancel()
	start := time.Now()
	if err := h.hold.Unlock(ctx); err != nil {
		g.record("release through a healthy server", time.Since(start), limit, err)
		return
	}
	var waiting sync.WaitGroup
	for kind, result := range h.results {
		waiting.Go(func() {
			err := errUnaware
			select {
			case err = <-result:
			case <-ctx.Done():
			}
			g.record(kind, time.Since(start), limit, err)
		})
	}
	waiting.Wait()
}
