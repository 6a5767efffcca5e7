package txstore_test

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
)

func TestCancellationBeforeTheReplyToEnter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		backend := txmem.New().Backend()
		opts := &recipes.LeaseOptions{Client: recipes.ClientOptions{BreakGrace: time.Millisecond}}
		cleanup, err := txstore.NewClient(backend, opts)
		require.NoError(t, err)
		defer cleanup.Close()
		var lost atomic.Bool
		backend.Ops = txtest.Intercept(backend.Ops, func(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
			reply, err := send(ctx)
			if op != "Enter" || lost.Swap(true) {
				return reply, err
			}
			_, evicted, err := cleanup.CancelDetached(t.Context(), "run", "x")
			assert.NoError(t, err)
			assert.Equal(t, 1, evicted)
			return nil, io.EOF
		})
		client, err := txstore.NewClient(backend, opts)
		require.NoError(t, err)
		defer client.Close()

		_, err = client.AcquireDetached(t.Context(), "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
		require.Contains(t, locktest.RequireLost(t, err, recipes.LostBroken).Why, `ID "run"`)
	})
}
