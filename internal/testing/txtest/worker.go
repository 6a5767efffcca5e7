package txtest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// OldSchema is an Interceptor that rejects txstore.ItemOps. Its client mirrors work queues, as earlier releases do.
func OldSchema(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
	if strings.HasSuffix(op, "Items") {
		return nil, fmt.Errorf("%w: the schema is outdated", dispatch.ErrUnsupported)
	}
	return send(ctx)
}

// worker opens a client with an optional interceptor, and returns it with its queue.
func (e env) worker(t *testing.T, around Interceptor, trace *recipes.Trace) (*recipes.Client, *recipes.Queue[int]) {
	c := e.OpenWith(t, recipetest.Options{Root: e.Root, Trace: trace}, func(b *txstore.Backend, _ *recipes.LeaseOptions) {
		if around != nil {
			b.Ops = Intercept(b.Ops, around)
		}
	})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	q, err := recipes.NewQueue[int](c, itemQueue, nil)
	require.NoError(t, err)
	return c, q
}

// testWorkersOfBothKinds checks that mirroring workers and the server never choose the same item, and overlook none.
func testWorkersOfBothKinds(t *testing.T, e env) {
	const items, slots = 60, 4
	ctx := testwait.Context(t)
	var warnings, reads atomic.Int64
	_, old := e.worker(t, OldSchema, &recipes.Trace{Warned: func(context.Context, error) { warnings.Add(1) }})
	_, current := e.worker(t, func(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
		if op == "Read" {
			reads.Add(1)
		}
		return send(ctx)
	}, nil)
	queues := []*recipes.Queue[int]{old, current}
	for i := range items {
		_, err := queues[i%2].Put(ctx, i, nil)
		require.NoError(t, err)
	}
	var attempts [items]atomic.Int64
	var started, workers sync.WaitGroup
	started.Add(2 * slots)
	for i := range 2 * slots {
		workers.Go(func() {
			item, err := queues[i%2].Take(ctx)
			started.Done()
			for started.Wait(); err == nil; item, err = queues[i%2].TakeRemaining(ctx) {
				assert.EqualValues(t, attempts[item.Value].Add(1), item.Attempt())
				if item.Attempt() == 1 {
					assert.NoError(t, item.Return(ctx, time.Duration(item.Value%3)*time.Millisecond))
				} else {
					assert.NoError(t, item.Ack(ctx))
				}
			}
			assert.ErrorIs(t, err, recipes.ErrDrained)
		})
	}
	workers.Wait()
	for i := range attempts {
		require.EqualValues(t, 2, attempts[i].Load(), "deliveries of item %d", i)
	}
	require.EqualValues(t, 1, warnings.Load(), "warnings about the fallback")
	require.Zero(t, reads.Load(), "listings by the worker whose server chooses")
}

// testWorkerSkipsForeignItems checks the items that a server cannot classify.
func testWorkerSkipsForeignItems(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		for id, value := range map[string]string{
			"binary": "\x00\xff", "dead": `{"dead": "failed", "value": 1}`, "delayed": `{"due": "2200-01-01T00:00:00+01:00", "value": 1}`,
			"bad time": storedItem(`,"due":"soon"`), "wrong type": storedItem(""),
		} {
			x.swap(txstore.ItemRegister(itemQueue, id), 0, []byte(value))
		}
		x.swap(txstore.ItemRegister(itemQueue, "valid"), 0, []byte(`{"value": 7}`))
		_, q := e.worker(t, nil, nil)
		item, err := q.Take(x.ctx)
		require.NoError(t, err)
		require.Equal(t, []int{7, 1}, []int{item.Value, item.Attempt()})
		require.ElementsMatch(t, []string{"binary", "dead", "bad time", "wrong type"}, x.list(dispatch.Dead))
		testwait.Eventually(t, "the delayed item to be unclaimed", func() bool { return len(x.list(dispatch.Delayed)) == 1 })
		require.ErrorContains(t, q.Revive(x.ctx, "binary"), "not a valid queue item")
		stored, err := x.ops.Get(x.ctx, txstore.ItemRegister(itemQueue, "binary"))
		require.NoError(t, err)
		require.Contains(t, string(stored.Value), `"malformed":"AP8="`)
	})
}

// testWorkerSkipsTruncatedItem checks an item whose header is valid, with both kinds of worker.
func testWorkerSkipsTruncatedItem(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		x.swap(txstore.ItemRegister(itemQueue, "truncated"), 0, []byte(`{"write":"W","value":[1,`))
		for _, kind := range []Interceptor{OldSchema, nil} {
			_, q := e.worker(t, kind, nil)
			_, err := q.TakeRemaining(x.ctx)
			require.ErrorIs(t, err, recipes.ErrDeadLetters)
		}
	})
}

// testCanceledTakeUsesNoAttempt closes a worker while the reply to its claim is in flight.
func testCanceledTakeUsesNoAttempt(t *testing.T, e env) {
	ctx := testwait.Context(t)
	canceled, cancel := context.WithCancel(ctx)
	returned := make(chan struct{})
	c, q := e.worker(t, func(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
		reply, err := send(ctx)
		if taken, _ := reply.(takeReply); op == "TakeItems" && len(taken.a) > 0 {
			cancel()
			<-returned
		}
		return reply, err
	}, nil)
	_, err := q.Put(ctx, 1, nil)
	require.NoError(t, err)
	_, err = q.Take(canceled)
	close(returned)
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, c.Close())

	_, q = e.worker(t, nil, nil)
	item, err := q.Take(ctx)
	require.NoError(t, err)
	require.Equal(t, 1, item.Attempt())
}
