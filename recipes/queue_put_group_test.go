package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/puttest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A groupTest has a producer whose requests can be intercepted, and another client of its queue.
type groupTest struct {
	*testing.T
	store           *hookstore.Store
	producer, other *recipes.Queue[string]
}

// newGroupTest puts an item with the value "old" for each of the given IDs.
func newGroupTest(t *testing.T, opts *recipes.QueueOptions, ids ...string) groupTest {
	server := memory.NewServer()
	g := groupTest{T: t, store: hookstore.New(t, server, nil), other: puttest.Queue(t, hookstore.New(t, server, nil).Open(t, nil))}
	var err error
	g.producer, err = recipes.NewQueue[string](g.store.Open(t, nil), "work", opts)
	require.NoError(t, err)
	for _, id := range ids {
		g.putOld(id)
	}
	return g
}

func (g groupTest) putOld(id string) {
	_, err := g.other.Put(g.Context(), "old", &recipes.PutOptions{ID: id})
	require.NoError(g, err)
}

// put puts an item for each ID, with its index as the value, and returns the statuses. An ID that ends with "!" has Replace.
func (g groupTest) put(wantErr error, ids ...string) string {
	var items []recipes.PutItem[string]
	for i, id := range ids {
		id, replace := strings.CutSuffix(id, "!")
		items = append(items, recipes.PutItem[string]{Value: fmt.Sprint(i), Options: recipes.PutOptions{ID: id, Replace: replace}})
	}
	outcomes, err := g.producer.PutMany(g.Context(), items)
	require.ErrorIs(g, err, wantErr)
	var statuses []string
	for _, o := range outcomes {
		statuses = append(statuses, string(o.Status))
	}
	return strings.Join(statuses, ", ")
}

func (g groupTest) take() *recipes.Item[string] {
	item, err := g.other.Take(g.Context())
	require.NoError(g, err)
	return item
}

func (g groupTest) finish() { require.NoError(g, g.take().Ack(g.Context())) }

// stored returns the items in delivery order.
func (g groupTest) stored() string {
	list, err := g.other.List(g.Context())
	require.NoError(g, err)
	var all []string
	for _, item := range list {
		all = append(all, item.ID+"="+item.Value)
	}
	return strings.Join(all, " ")
}

func (g groupTest) onBatch(hook hookstore.Hook) { g.store.Once(g, "SwapBatch", driver.SpaceItem, hook) }
func (g groupTest) sent(method string) int      { return g.store.Sent(method, driver.SpaceItem) }

var errNoBatchReply = errors.New("no reply")

// loseReplyBetween returns a hook that loses the reply to a request, and calls before and after around it.
func loseReplyBetween(before, after func()) hookstore.Hook {
	return func(_ context.Context, apply func() error) error {
		before()
		_ = apply()
		after()
		return errNoBatchReply
	}
}

func TestPutManyRereadsAfterAConflict(t *testing.T) {
	t.Run("finished", func(t *testing.T) {
		g := newGroupTest(t, nil, "a", "b")
		g.onBatch(hookstore.Before(g.finish))
		require.Equal(t, "added, added, added", g.put(nil, "a!", "b!", "c"))
		require.Equal(t, "b=1 a=0 c=2", g.stored())
		require.Zero(t, g.sent("Swap"))
	})
	t.Run("claimed", func(t *testing.T) {
		g := newGroupTest(t, nil, "a", "b")
		var claimed *recipes.Item[string]
		g.onBatch(hookstore.Before(func() { claimed = g.take() }))
		require.Equal(t, "added, added", g.put(nil, "a!", "b!"))
		require.Equal(t, "b=1 a=0", g.stored())
		require.NoError(t, claimed.Ack(t.Context()))
		require.Equal(t, "b=1 a=0", g.stored())
	})
	t.Run("created", func(t *testing.T) {
		g := newGroupTest(t, nil)
		g.onBatch(hookstore.Before(func() { g.putOld("a"); g.putOld("b") }))
		require.Equal(t, "added, conflict, added", g.put(recipes.ErrConflict, "a!", "b", "c"))
		require.Equal(t, "a=0 b=old c=2", g.stored())
	})
}

func TestPutManyResolvesALostBatch(t *testing.T) {
	nothing := func() {}
	t.Run("applied", func(t *testing.T) {
		g := newGroupTest(t, nil, "a", "b")
		g.onBatch(hookstore.LoseReply(errNoBatchReply))
		require.Equal(t, "added, conflict, added, added", g.put(recipes.ErrConflict, "a!", "b", "c!", "d"))
		require.Equal(t, []int{1, 0}, []int{g.sent("SwapBatch"), g.sent("Swap")})
	})
	t.Run("partly finished", func(t *testing.T) {
		g := newGroupTest(t, nil)
		g.onBatch(loseReplyBetween(nothing, g.finish))
		require.Equal(t, "added, added", g.put(nil, "a", "b"))
		require.Equal(t, "b=1", g.stored())
	})
	t.Run("finished", func(t *testing.T) {
		g := newGroupTest(t, nil)
		g.onBatch(loseReplyBetween(nothing, func() { g.finish(); g.finish() }))
		require.Equal(t, "unknown, unknown", g.put(recipes.ErrUnavailable, "a", "b!"))
		require.Empty(t, g.stored())
	})
	t.Run("replacement finished", func(t *testing.T) {
		g := newGroupTest(t, nil, "a", "b")
		g.onBatch(loseReplyBetween(nothing, g.finish))
		require.Equal(t, "unknown, added", g.put(recipes.ErrUnavailable, "a!", "b!"))
		require.Equal(t, "b=1", g.stored())
	})
	t.Run("replacement lost to a new item", func(t *testing.T) {
		g := newGroupTest(t, nil)
		g.onBatch(loseReplyBetween(func() { g.putOld("a") }, g.finish))
		require.Equal(t, "unknown, added", g.put(recipes.ErrUnavailable, "a!", "b"))
		require.Equal(t, "b=1", g.stored())
	})
	t.Run("stopped at a conflict", func(t *testing.T) {
		g := newGroupTest(t, nil, "b")
		g.onBatch(loseReplyBetween(g.finish, nothing))
		require.Equal(t, "added, unknown, unknown", g.put(recipes.ErrUnavailable, "a", "b!", "c"))
		require.Equal(t, "a=0", g.stored())
	})
	t.Run("claimed before", func(t *testing.T) {
		g := newGroupTest(t, nil, "a", "b")
		g.onBatch(loseReplyBetween(func() { g.take() }, nothing))
		require.Equal(t, "added, added", g.put(nil, "a!", "b!"))
		require.Equal(t, "b=1 a=0", g.stored())
	})
	t.Run("late", func(t *testing.T) {
		g := newGroupTest(t, nil, "a", "b")
		var late func() error
		g.onBatch(func(_ context.Context, apply func() error) error { late = apply; return errNoBatchReply })
		require.Equal(t, "added, added", g.put(nil, "a!", "b!"))
		g.finish()
		require.NoError(t, late())
		require.Equal(t, "b=1", g.stored())
	})
	t.Run("repeated ID", func(t *testing.T) {
		g := newGroupTest(t, nil)
		g.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			if r.Method == "SwapBatch" && r.N > 1 {
				return hookstore.Fail(errNoBatchReply)
			}
			return nil
		})
		require.Equal(t, "added, added, added", g.put(nil, "a", "a!", "a!"))
		require.Equal(t, "a=2", g.stored())
		require.Equal(t, 3, g.sent("SwapBatch"))
	})
}

func TestPutManyReplacesInAFullQueue(t *testing.T) {
	for name, fault := range map[string]error{"batches": nil, "declined": batch.ErrDeclined, "unsupported": errors.ErrUnsupported} {
		t.Run(name, func(t *testing.T) {
			g := newGroupTest(t, &recipes.QueueOptions{MaxItems: 4}, "a", "d")
			if fault != nil {
				g.store.Always("SwapBatch", driver.SpaceItem, hookstore.Fail(fault))
			}
			require.Equal(t, "added, added, added, added, not sent, not sent", g.put(recipes.ErrFull, "a!", "b!", "c", "d!", "e!", "f"))
			require.Equal(t, "skipped, added, not sent", g.put(recipes.ErrFull, "a", "b!", "e"))
			require.Equal(t, "a=0 d=3 b=1 c=2", g.stored())
		})
	}
}

func TestPutManyCountsOnceForShortBatches(t *testing.T) {
	g := newGroupTest(t, nil)
	g.put(nil, "e", "d", "c", "b", "a")
	require.Equal(t, []int{5, 1, 0}, []int{g.sent("SwapBatch"), g.sent("Count"), g.sent("List")})
	require.Equal(t, "e=0 d=1 c=2 b=3 a=4", g.stored())
}

func TestPutManySendsNothingAfterAFailedRead(t *testing.T) {
	for _, space := range []string{driver.SpaceItem, driver.SpaceClaim} {
		g := newGroupTest(t, nil, "a", "b")
		g.store.Once(t, "List", space, hookstore.Fail(driver.ErrDenied))
		require.Equal(t, "not sent, not sent", g.put(recipes.ErrDenied, "a!", "b!"))
		require.Zero(t, g.sent("SwapBatch"))
	}
}
