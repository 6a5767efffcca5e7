package txstore_test

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
)

// TestBreakIsNoticedWithoutReadingInbox lets a single renewal through after a break. It extends the session's deadline, but
// must not extend the broken hold.
func TestBreakIsNoticedWithoutReadingInbox(t *testing.T) {
	t.Parallel()
	const ttl = 8 * time.Second
	for _, heldFor := range []time.Duration{0, 3 * ttl} {
		synctest.Test(t, func(t *testing.T) {
			opts := &recipes.LeaseOptions{TTL: ttl, Client: recipes.ClientOptions{BreakGrace: time.Millisecond}}
			backend := txmem.New().Backend()
			operator, err := txstore.NewClient(backend, opts)
			require.NoError(t, err)
			defer operator.Close()
			var down, renewOnce atomic.Bool
			backend.Ops = txtest.Intercept(backend.Ops, func(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
				if !down.Load() || op == "Renew" && renewOnce.Swap(false) {
					return send(ctx)
				}
				return nil, io.EOF
			})
			holder, err := txstore.NewClient(backend, opts)
			require.NoError(t, err)
			defer holder.Close()
			lock := func(name string) *recipes.Hold {
				m, err := holder.Mutex(name, nil)
				require.NoError(t, err)
				hold, err := m.Lock(t.Context())
				require.NoError(t, err)
				return hold
			}
			broken, intact := lock("broken"), lock("intact")
			time.Sleep(heldFor)

			down.Store(true)
			defer down.Store(false)
			seen, err := operator.Inspect(t.Context(), "broken")
			require.NoError(t, err)
			require.NoError(t, operator.BreakNow(t.Context(), "broken", seen.Entries[0], "stuck"))
			time.Sleep(ttl / 4)
			renewOnce.Store(true)
			time.Sleep(ttl * 3 / 4)

			var lost *recipes.LostError
			require.ErrorAs(t, context.Cause(broken.Context()), &lost)
			require.Equal(t, recipes.LostBroken, lost.Reason)
			require.NoError(t, intact.Context().Err())
		})
	}
}
