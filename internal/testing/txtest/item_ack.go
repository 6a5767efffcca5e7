package txtest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// These tests cover the requests that acknowledge items and take the next ones.

func completionsOf(taken []txstore.TakenRows) (items []txstore.Completion) {
	for _, rows := range taken {
		items = append(items, txstore.Completion{Claim: rows.Claim.Key, Version: rows.Item.Version})
	}
	return items
}

// exchange returns a request that acknowledges items, and asks for as many.
func (x *itemTest) exchange(taken ...txstore.TakenRows) txstore.Take {
	request := x.request(len(taken))
	request.Completions = completionsOf(taken)
	return request
}

// sendExchange is like send, and also checks the outcomes of the completions.
func (x *itemTest) sendExchange(request txstore.Take, wantCompleted []bool, want ...string) []txstore.TakenRows {
	x.t.Helper()
	taken, completed, err := x.ops.TakeItems(x.ctx, request)
	require.NoError(x.t, err)
	require.Equal(x.t, wantCompleted, completed)
	require.Equal(x.t, want, idsOf(taken))
	return taken
}

func (x *itemTest) fill(n int) {
	for i := range n {
		x.swap(txstore.ItemRegister(itemQueue, fmt.Sprint(i)), 0, fmt.Appendf(nil, `{"write":"W","at":"2020-01-01T00:00:00Z","value":%d}`, i))
	}
}

func testItemsAcknowledgedWithTake(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		x.fill(7)
		request := x.exchange(x.take(2, "0", "1")...)
		taken := x.sendExchange(request, []bool{true, true}, "2", "3")
		x.sendExchange(request, []bool{false, false}, "2", "3")
		request.Completions = nil
		x.send(request, "2", "3")

		x.swap(txstore.ItemRegister(itemQueue, "2"), taken[0].Item.Version, []byte(storedItem("")))
		x.sendExchange(x.exchange(taken[0]), []bool{false}, "4")
		taken = x.sendExchange(x.exchange(taken...), []bool{false, true}, "5", "6")
		require.ElementsMatch(t, []string{"2", "4", "5", "6"}, x.list(dispatch.Claimed), "the replaced item keeps its claim")

		x.sendExchange(x.exchange(taken[0]), []bool{true})
		x.put("paused", "")
		x.swap(txstore.PauseRegister(itemQueue), 0, []byte("{}"))
		x.sendExchange(x.exchange(taken[1]), []bool{true})
		require.ElementsMatch(t, []string{"2", "4"}, x.list(dispatch.Claimed))
		require.Equal(t, []string{"paused"}, x.list(dispatch.Ready))
	})
}

// testItemsAcknowledgedLate covers a request that a stalled server executes when its sender may have given up.
func testItemsAcknowledgedLate(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		x.fill(5)
		taken := x.take(1, "0")
		request := x.exchange(taken...)
		request.Until = taken[0].Claim.Created.Add(time.Hour)
		taken = x.sendExchange(request, []bool{true}, "1")
		request.Completions, request.Limit = nil, 0
		x.send(request, "1")
		x.take(0)

		request = x.exchange(taken...)
		request.Until = taken[0].Claim.Created.Add(-time.Second)
		if e.TwoCommitsPerExchange {
			x.sendExchange(request, []bool{true}, "2")
			taken = x.take(1, "3")
		} else {
			x.sendExchange(request, []bool{true})
			taken = x.take(2, "2", "3")[1:]
		}

		request = x.exchange(taken...)
		request.Session = "fedcba9876543210"
		taken, _, err := x.ops.TakeItems(x.ctx, request)
		if err != nil {
			require.ErrorIs(t, err, driver.ErrSessionOver)
		}
		require.Empty(t, taken)
		require.Equal(t, []string{"2"}, x.list(dispatch.Claimed), "the work was done, although the session is over")
		require.Equal(t, []string{"4"}, x.list(dispatch.Ready))
	})
}

// work runs Queue.Work with one slot until the queue is drained or ctx is done. It returns the values that the handler got.
func work(ctx context.Context, t *testing.T, q *recipes.Queue[int], notify func(recipes.WorkEvent)) (values []int) {
	err := q.Work(ctx, func(_ context.Context, item *recipes.Item[int]) error {
		assert.Equal(t, 1, item.Attempt(), "item %d", item.Value)
		values = append(values, item.Value)
		return nil
	}, &recipes.WorkOptions{Drain: true, Notify: func(e recipes.WorkEvent) {
		assert.Equal(t, recipes.WorkDone, e.Kind, e.Err)
		if notify != nil {
			notify(e)
		}
	}})
	require.ErrorIs(t, err, ctx.Err())
	return values
}

func testWorkNeedsOneRequestPerItem(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		const items = 20
		x.fill(items)
		var writes atomic.Int64
		_, q := e.worker(t, func(ctx context.Context, op string, write bool, send func(context.Context) (any, error)) (any, error) {
			if write && op != "OpenSession" && op != "Renew" && op != "Prune" {
				writes.Add(1)
			}
			return send(ctx)
		}, nil)
		require.Len(t, work(x.ctx, t, q, nil), items)
		require.EqualValues(t, items+1, writes.Load())
	})
}

// testWorkResolvesSharedRequest checks that neither half of a request is lost or repeated if it gets no reply.
func testWorkResolvesSharedRequest(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		for _, applied := range []bool{false, true} {
			x.fill(3)
			var takes atomic.Int64
			_, q := e.worker(t, func(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (reply any, err error) {
				if op != "TakeItems" {
					return send(ctx)
				}
				if n := takes.Add(1); n != 2 {
					reply, err = send(ctx)
					if taken, ok := reply.(takeReply); ok && n == 3 && !applied {
						assert.Empty(t, taken.a, "the repetition only looks for claims")
					}
					return reply, err
				}
				if applied {
					_, err = send(ctx)
				}
				return nil, errors.Join(err, errors.New("connection reset"))
			}, nil)
			require.Equal(t, []int{0, 1, 2}, work(x.ctx, t, q, nil))
		}
	})
}

// testWorkStopsAfterSharedRequest checks that the item that came with the last acknowledgment is free when Work returns.
func testWorkStopsAfterSharedRequest(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		x.fill(4)
		_, q := e.worker(t, nil, nil)
		for i, exit := range []func(){func() {}, runtime.Goexit} {
			ctx, cancel := context.WithCancel(x.ctx)
			require.Equal(t, []int{i}, work(ctx, t, q, func(recipes.WorkEvent) { cancel(); exit() }))
			cancel()
			require.Empty(t, x.list(dispatch.Claimed))
		}

		next, err := x.ops.Get(x.ctx, txstore.ItemRegister(itemQueue, "3"))
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(x.ctx)
		defer cancel()
		require.ErrorIs(t, q.Work(ctx, func(context.Context, *recipes.Item[int]) error { cancel(); return nil }, nil), context.Canceled)
		after, err := x.ops.Get(x.ctx, next.Queue)
		require.NoError(t, err)
		require.Equal(t, next.Version, after.Version, "a worker that is stopping takes nothing")
	})
}

// testWorkKeepsReplacedItem checks that a shared acknowledgment does not remove a value that was put during the attempt.
func testWorkKeepsReplacedItem(t *testing.T, e env) {
	e.withItems(t, func(x *itemTest) {
		x.fill(3)
		_, q := e.worker(t, nil, nil)
		var values []int
		require.NoError(t, q.Work(x.ctx, func(ctx context.Context, item *recipes.Item[int]) (err error) {
			values = append(values, item.Value)
			if item.Value == 1 {
				_, err = q.Put(ctx, 9, &recipes.PutOptions{ID: item.ID(), Replace: true})
			}
			return err
		}, &recipes.WorkOptions{Drain: true}))
		require.ElementsMatch(t, []int{0, 1, 2, 9}, values)
	})
}
