package txtest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// EnterCall returns a session's first request in a lane to enter the queue of a lock.
func EnterCall(session string, lane int, name string) txstore.Call {
	return txstore.Call{Op: txstore.OpEnter, Enter: &txstore.Enter{
		Session: session, Lane: lane, Sequence: 1, Queue: driver.Queue{Space: driver.SpaceLock, Name: name},
		ID: fmt.Sprint(session, "-", lane), Value: []byte("{}"),
	}}
}

// runCombined executes calls in one request if ops supports that, and sends the declined ones alone.
func runCombined(ctx context.Context, t *testing.T, ops txstore.Ops, calls ...txstore.Call) []txstore.Result {
	t.Helper()
	results := make([]txstore.Result, len(calls))
	combiner, combined := ops.(txstore.Combiner)
	if combined = combined && combiner.Combines(calls[0]); combined {
		var err error
		results, err = combiner.Combine(ctx, calls)
		require.NoError(t, err)
	}
	for i, c := range calls {
		if !combined || errors.Is(results[i].Err, txstore.ErrDeclined) {
			results[i] = c.Run(ctx, ops)
		}
	}
	return results
}

// testCombinedCalls checks that combined calls behave like separate ones, also if their request is late or duplicated.
func testCombinedCalls(t *testing.T, e env) {
	e.withBackend(t, e.name, func(ctx context.Context, b txstore.Backend) {
		const session = "0123456789abcdef"
		locks := driver.Scope{Space: driver.SpaceLock, Prefix: true}
		require.NoError(t, b.Ops.OpenSession(ctx, session, time.Minute))
		before, err := b.Ops.Read(ctx, locks)
		require.NoError(t, err)

		enters := []txstore.Call{EnterCall("fedcba9876543210", 0, "a"), EnterCall(session, 0, "a"), EnterCall(session, 1, "é b"), EnterCall(session, 2, "a")}
		first, again := runCombined(ctx, t, b.Ops, enters...), runCombined(ctx, t, b.Ops, enters...)
		require.ErrorIs(t, first[0].Err, driver.ErrSessionOver)
		var leaves []txstore.Call
		for i := 1; i < len(enters); i++ {
			require.NoError(t, first[i].Err)
			require.Equal(t, first[i].Own.Key, again[i].Own.Key)
			require.Greater(t, first[i].Own.Revision, first[i-1].Own.Revision)
			require.NotEmpty(t, first[i].Own.Lease)
			leaves = append(leaves, txstore.Call{Op: txstore.OpLeave, Session: session, Key: first[i].Own.Key})
		}
		require.Nil(t, first[2].Ahead)
		require.Equal(t, first[1].Own.Key, first[3].Ahead.Key)
		require.GreaterOrEqual(t, first[3].Own.Token, first[1].Own.Token+driver.JointTokens)

		next := runCombined(ctx, t, b.Ops, append(leaves, EnterCall(session, 3, "a"))...)
		require.NoError(t, errors.Join(next[0].Err, next[1].Err, next[2].Err, next[3].Err))
		require.Nil(t, next[3].Ahead)
		require.GreaterOrEqual(t, next[3].Own.Token, first[3].Own.Token+driver.JointTokens)
		late := runCombined(ctx, t, b.Ops, enters[1], leaves[0])
		require.ErrorIs(t, late[0].Err, txstore.ErrDuplicate)
		require.ErrorIs(t, late[1].Err, driver.ErrGone)

		leases, err := b.Leaser.List(ctx, driver.Scope{Prefix: true})
		require.NoError(t, err)
		require.Len(t, leases, 1)
		require.Equal(t, next[3].Own.Lease, leases[0].ID)
		log, err := b.Ops.Changes(ctx, locks, before.Cursor)
		require.NoError(t, err)
		require.Len(t, log.Changes, 7)

		key := txstore.Key{Queue: driver.Queue{Space: driver.SpaceRate, Name: "r"}}
		swap := txstore.Call{Op: txstore.OpSwap, Write: &txstore.Write{Register: key.Queue, Value: []byte("1")}}
		get := txstore.Call{Op: txstore.OpGet, Key: key}
		mixed := runCombined(ctx, t, b.Ops, get, swap, EnterCall(session, 4, "c"), swap, get)
		require.NoError(t, errors.Join(mixed[0].Err, mixed[1].Err, mixed[2].Err, mixed[4].Err))
		require.Zero(t, mixed[0].Own.Version)
		require.ErrorIs(t, mixed[3].Err, driver.ErrConflict)
		require.Equal(t, mixed[1].Own.Version, mixed[3].Own.Version)
		require.Equal(t, "1", string(mixed[4].Own.Value))
	})
}

// testCombinedContention has two busy clients take the same locks in different orders.
func testCombinedContention(t *testing.T, e env) {
	ctx := testwait.Context(t)
	var tokens [12]atomic.Uint64
	var wg sync.WaitGroup
	for _, stride := range []int{1, 5} {
		c := e.Client(t, recipetest.Options{})
		for worker := range 8 {
			wg.Go(func() {
				for i := range 6 {
					n := (worker + i) * stride % len(tokens)
					m, err := c.Mutex(fmt.Sprint("orders/", n), nil)
					var hold *recipes.Hold
					if err == nil {
						hold, err = m.Lock(ctx)
					}
					if !assert.NoError(t, err) {
						return
					}
					assert.Less(t, tokens[n].Swap(hold.Token()), hold.Token())
					assert.NoError(t, hold.Unlock(ctx))
				}
			})
		}
	}
	wg.Wait()
}
