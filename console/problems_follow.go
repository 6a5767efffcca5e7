package console

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// followAll hears from all backends that can tell how holds end, until the context ends.
func (j *judge) followAll(ctx context.Context) {
	wanted := slices.ContainsFunc(j.rules, needsHistory)
	var wg sync.WaitGroup
	for _, b := range j.hub.backends {
		if client, ok := b.client.(record.Follower); ok && wanted {
			wg.Go(func() { j.follow(ctx, b.name, client) })
		}
	}
	wg.Wait()
}

// follow hears from a backend, and starts over after a refusal, as the hub does.
func (j *judge) follow(ctx context.Context, name string, client record.Follower) {
	for {
		err := j.hear(ctx, name, client)
		if err == nil || errors.Is(err, recipes.ErrClosed) || retry.Sleep(ctx, retryDenied) != nil {
			return
		}
	}
}

// hear tells the monitor of holds that end. It returns nil if the service can't tell how they do, which it shows by
// having no positions.
func (j *judge) hear(ctx context.Context, name string, client record.Follower) error {
	for event, err := range client.Follow(ctx, recipes.Position{}) {
		switch {
		case err != nil:
			return err
		case event.Type == recipes.EventReached && event.Position.Revision == 0:
			return nil
		case event.Type == recipes.EventHold && problems.Relevant(event.Hold):
			j.ended(name, event.Hold, j.hub.now())
		}
	}
	return ctx.Err()
}

func (j *judge) ended(backend string, h recipes.HoldRecord, now time.Time) {
	at, _ := j.hub.backend(backend)
	j.mu.Lock()
	j.monitor.Ended(source(at), h, now)
	j.mu.Unlock()
	j.wake()
}
