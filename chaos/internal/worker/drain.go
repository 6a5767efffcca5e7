package worker

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// Drain is the kind of loop that processes the remaining items in a queue and then exits.
const Drain = "drain"

// drainTimeout is how long drain waits for items that are unavailable or claimed by another worker.
const drainTimeout = 20 * time.Second

// drain processes items until the queue is empty, or until it has received none for drainTimeout.
func (p *Process) drain(ctx context.Context, name string) error {
	q, err := recipes.NewQueue[int](p.client, name, &recipes.QueueOptions{MaxAttempts: 1000})
	if err != nil {
		return err
	}
	l := newLoop(p, Loop{Kind: history.Queue, Name: name}, 0)
	for last := time.Now(); time.Since(last) < drainTimeout; {
		n, err := q.Len(ctx)
		if err != nil || n == 0 {
			return err
		}
		if l.consume(ctx, q) != 0 {
			last = time.Now()
		}
	}
	return nil // the harness reports any remaining items
}
