package delivery

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// permits is the limit of the scenarios' semaphore.
const permits = 2

// A queueClient is a client of a coordination store. All of its recipes use the same name.
type queueClient struct {
	*recipes.Client
	name      string
	rw        *recipes.RWMutex
	semaphore *recipes.Semaphore
	queue     *recipes.Queue[string]
	register  *recipes.Register[int]
}

func newQueueClient(t testing.TB, c *recipes.Client, name string) *queueClient {
	q := &queueClient{Client: c, name: name}
	var err error
	q.rw, err = c.RWMutex(name, nil)
	require.NoError(t, err)
	q.semaphore, err = c.Semaphore(name, permits, nil)
	require.NoError(t, err)
	q.queue, err = recipes.NewQueue[string](c, name, nil)
	require.NoError(t, err)
	q.register, err = recipes.NewRegister[int](c, name)
	require.NoError(t, err)
	return q
}

func (c *queueClient) lock(ctx context.Context) (recipes.Held, error)    { return c.rw.Lock(ctx) }
func (c *queueClient) tryLock(ctx context.Context) (recipes.Held, error) { return c.rw.TryLock(ctx) }

func (c *queueClient) breakEntry(ctx context.Context, entry recipes.Entry) error {
	return c.BreakNow(ctx, c.name, entry, "scripted break")
}

func (c *queueClient) inspect(ctx context.Context) (recipes.Object, error) {
	objects, err := c.Objects(ctx, recipes.Filter{Name: c.name, Kinds: []recipes.Kind{recipes.KindLock, recipes.KindQueue}})
	if err != nil || len(objects) == 0 {
		return recipes.Object{}, err
	}
	return objects[0], nil
}

func (c *queueClient) blocked(o recipes.Object, label string) bool {
	own := func(e recipes.Entry) bool { return e.Owner.Label == label }
	i := slices.IndexFunc(o.Waiters(), own)
	if state, ok := o.State.(recipes.QueueState); ok && i == 0 {
		// The first waiting worker is about to take a ready item, and is still listed briefly after it has claimed one.
		return state.Count(time.Now())[recipes.ItemReady] == 0 && !slices.ContainsFunc(o.Holders(), own)
	}
	return i >= 0
}

// A claimedItem presents a work item as a hold. Unlock acknowledges the item.
type claimedItem struct{ *recipes.Item[string] }

func (i claimedItem) Owner() recipes.Owner             { return recipes.Owner{} }
func (i claimedItem) Unlock(ctx context.Context) error { return i.Ack(ctx) }

func (c *queueClient) take(ctx context.Context) (recipes.Held, error) {
	item, err := c.queue.Take(ctx)
	return claimedItem{item}, err
}
