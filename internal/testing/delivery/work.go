package delivery

import (
	"context"
	"math"

	"github.com/lockctl/lockctl/recipes"
)

// work is like a take of two items with Queue.Work, which may acknowledge the first in the request for the second. The actor
// keeps the second as its hold.
func (a *actor) work(ctx context.Context) (recipes.Held, error) {
	taking, stop := context.WithCancel(ctx)
	defer stop()
	second, failed, handled := make(chan recipes.Held), make(chan error, 1), 0
	handle := func(_ context.Context, item *recipes.Item[string]) error { //nolint:unparam // Work defines the signature
		handled++
		if handled == 1 {
			c, err := a.run.oracle.grant(a.name, claimedItem{item}, exclusive)
			a.report("acquire", err)
			a.run.oracle.release(c)
			return nil
		}
		stop()
		second <- claimedItem{item}
		select { // until the actor has settled the item
		case <-item.Context().Done():
		case <-a.run.ctx.Done():
		}
		return nil
	}
	a.run.goroutines.Go(func() {
		failed <- a.recipes().queue.Work(taking, handle, &recipes.WorkOptions{
			ShutdownTimeout: math.MaxInt64, Notify: func(e recipes.WorkEvent) { a.report("work", e.Err) },
		})
	})
	select {
	case held := <-second:
		return held, nil
	case err := <-failed:
		return nil, err
	}
}
