package txtest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Notifications checks that b delivers each release and hint to its subscribers and to no others, and that it ends their
// subscriptions when the connection breaks. It uses no client, whose polling would hide a lost notification.
//
// It subscribes twice to the lock "a", once to the lock "b" and once to the topic "a". publish must send a hint.
// disconnect must then close the connection on the server.
func Notifications(t *testing.T, b txstore.Backend, publish func(topic string, hint txstore.Hint), disconnect func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(testwait.Context(t))
	defer cancel()
	var releases []<-chan struct{}
	for _, name := range []string{"a", "a", "b"} {
		released, err := b.Leaser.(driver.ReleaseWatcher).Releases(ctx, name)
		require.NoError(t, err)
		releases = append(releases, released)
	}
	ready, hints := make(chan struct{}), make(chan txstore.Hint, 8)
	go func() {
		defer close(hints)
		_ = b.Notifier.Listen(ctx, "a", func() { close(ready) }, func(hint txstore.Hint) { hints <- hint }) // always fails
	}()
	testwait.Await(t, ready, "the subscription")

	lease, err := b.Leaser.Acquire(ctx, driver.Lease{Name: "a", ID: "holder", Value: []byte("{}")}, time.Hour)
	require.NoError(t, err)
	require.NoError(t, b.Leaser.Release(ctx, lease))
	publish("b", txstore.Removed+"other")
	publish("a", txstore.Removed+"entry")
	require.Equal(t, txstore.Removed+"entry", <-hints) // earlier notifications have arrived too

	disconnect()
	require.Empty(t, <-hints)
	wakeups := make([]int, len(releases))
	for i, released := range releases {
		for range released {
			wakeups[i]++
		}
	}
	require.NoError(t, ctx.Err(), "the broken connection must end the subscriptions")
	require.Equal(t, []int{1, 1, 0}, wakeups)
}
