package zk

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes/driver"
)

// testFastHandoffChecksOwnNode advances a waiter on a contended lock, where it skips the listing. The waiter must reach
// the front only if its node still exists, even if a reconnect has ended the watch on that node.
func testFastHandoffChecksOwnNode(t *testing.T, s *zkserver.Server) {
	root, q := rootFor(t), lockQueue("job")
	holder, waiter := newSession(t, s, root, 20*time.Second), newSession(t, s, root, 20*time.Second)
	dir, err := waiter.store.dir(q)
	require.NoError(t, err)
	waiter.zk.handoffs.acquired = map[string]time.Time{}
	for _, c := range []struct{ removed, reconnected bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		ctx := testCtx(t)
		waiter.zk.handoffs.acquired[dir] = time.Now().Add(time.Hour)
		held, _, err := holder.Enter(ctx, q, nil)
		require.NoError(t, err)
		own, ahead, err := waiter.Enter(ctx, q, nil)
		require.NoError(t, err)
		require.NotNil(t, own.Handle.(*ownNode).watch)
		if c.reconnected {
			waiter.switchServer()
			testwait.Eventually(t, "a new connection", func() bool { return waiter.zk.conn.pipeline() != nil })
		}
		held, err = holder.Update(ctx, held, []byte("leads"))
		require.NoError(t, err)
		ahead, err = waiter.Advance(ctx, own, *ahead)
		require.NoError(t, err)
		require.NotNil(t, ahead, "an updated holder is still the predecessor: %+v", c)

		if c.removed {
			require.NoError(t, holder.Leave(ctx, own))
		}
		require.NoError(t, holder.Leave(ctx, held))
		for ahead != nil && err == nil {
			ahead, err = waiter.Advance(ctx, own, *ahead)
		}
		if c.removed {
			require.ErrorIs(t, err, driver.ErrGone, "%+v", c)
			continue
		}
		require.NoError(t, err, "%+v", c)
		require.NoError(t, waiter.Leave(ctx, own))
	}
}
