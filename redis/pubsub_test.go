package redis

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// TestNotifierCloseDuringSubscribe closes notifiers at random points in their first subscription.
func TestNotifierCloseDuringSubscribe(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: redisserver.Start(t).Addr()})
	defer func() { require.NoError(t, client.Close()) }()
	for range soak.Or(2000, 20000) {
		n := newNotifier(client)
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			if c, err := n.Signals(context.Background(), "any"); err == nil {
				<-c // wait until it is closed
			}
		}()
		time.Sleep(rand.N(time.Millisecond))
		n.Close()
		<-ended
	}
}

// TestNotifierUnsubscribesUnusedChannel publishes releases of a lock that has no waiters left, and then waits for that
// lock again.
func TestNotifierUnsubscribesUnusedChannel(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: redisserver.Start(t).Addr()})
	defer func() { require.NoError(t, client.Close()) }()
	n := newNotifier(client)
	defer n.Close()
	const maxUnusedMessages = 8 // as in package notifier
	// The timeout is too short for the periodic check to unsubscribe in every round.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	release := func() (subscribers int64) {
		subscribers, err := client.Publish(ctx, "busy", "").Result()
		require.NoError(t, err)
		return subscribers
	}
	for round := range 100 {
		waiting, stop := context.WithCancel(ctx)
		notified, err := n.Signals(waiting, "busy")
		require.NoError(t, err)
		for range 2 * maxUnusedMessages {
			require.EqualValues(t, 1, release())
			_, open := <-notified
			require.True(t, open)
		}
		stop()
		for sent := 1; release() > 0; sent++ {
			if round%2 == 1 && sent == maxUnusedMessages {
				break // the next waiter arrives while the unsubscribe is in flight
			}
		}
	}
}

// TestPubsubPingNeedsAReply checks that a connection on which nothing is received fails its second ping.
func TestPubsubPingNeedsAReply(t *testing.T) {
	t.Parallel()
	conn, err := newNotifier(redisserver.Start(t).Client(t)).Connect(t.Context(), ignoringSink{})
	require.NoError(t, err)
	defer conn.Close()
	c := conn.(*pubsubConn)
	require.NoError(t, c.Subscribe(t.Context(), []string{"any"}))
	require.NoError(t, c.Ping(t.Context()))
	require.ErrorIs(t, c.Ping(t.Context()), errPingTimeout)

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- c.Receive(ctx) }()
	for range 3 {
		testwait.Eventually(t, "a reply", func() bool { return c.Ping(ctx) == nil })
	}
	cancel()
	require.Error(t, <-ended)
}

type ignoringSink struct{}

func (ignoringSink) Deliver(string, string) {}
func (ignoringSink) Confirm(string)         {}
