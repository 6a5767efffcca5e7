package zk

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestWatchesDontPileUp watches one queue repeatedly. All calls must share the same server watches, and the watch on an
// entry must disappear with the entry.
func TestWatchesDontPileUp(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1)
	sess := newSession(t, s, rootFor(t), waitTimeout)
	q := lockQueue("held")
	own := enter(t, sess, q, []byte("0"))
	scope := driver.Scope{Space: q.Space, Name: q.Name}
	watch := func(until func(driver.Event) bool) {
		ctx, cancel := context.WithCancel(testCtx(t))
		defer cancel()
		err := sess.store.Watch(ctx, scope, func(ev driver.Event) {
			if until(ev) {
				cancel()
			}
		})
		require.ErrorIs(t, err, context.Canceled)
	}
	active := func() int {
		sess.zk.watches.mu.Lock()
		defer sess.zk.watches.mu.Unlock()
		return len(sess.zk.watches.active)
	}
	for range 20 {
		watch(func(ev driver.Event) bool { return ev.Type == driver.Synced })
	}
	require.Equal(t, 2, active(), "one watch on the children, and one on the entry")

	values := []string{}
	watch(func(ev driver.Event) bool {
		switch ev.Type {
		case driver.Synced:
			var err error
			own, err = sess.Update(testCtx(t), own, []byte("1"))
			require.NoError(t, err)
		case driver.Put:
			values = append(values, string(ev.Entry.Value))
			return string(ev.Entry.Value) == "1"
		}
		return false
	})
	require.Equal(t, []string{"0", "1"}, values)
	watch(func(ev driver.Event) bool {
		if ev.Type == driver.Synced {
			require.NoError(t, sess.Leave(testCtx(t), own))
		}
		return ev.Type == driver.Delete
	})
	eventually(t, "the watch on the entry to be gone", func() bool { return active() <= 1 })
}
