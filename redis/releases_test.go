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
)

// TestListenerCloseDuringSubscribe closes listeners at random points in their first subscription.
func TestListenerCloseDuringSubscribe(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: redisserver.Start(t).Addr()})
	defer func() { require.NoError(t, client.Close()) }()
	for range soak.Or(2000, 20000) {
		l := newListener(client)
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			if c, err := l.watch(context.Background(), "any"); err == nil {
				<-c // wait until it is closed
			}
		}()
		time.Sleep(rand.N(time.Millisecond))
		l.close()
		<-ended
	}
}

// TestListenerUnsubscribesUnusedChannel publishes releases of a lock that has no waiters left, and then waits for that
// lock again.
func TestListenerUnsubscribesUnusedChannel(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: redisserver.Start(t).Addr()})
	defer func() { require.NoError(t, client.Close()) }()
	l := newListener(client)
	defer l.close()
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
		notified, err := l.watch(waiting, "busy")
		require.NoError(t, err)
		for range 2 * maxUnusedMessages {
			require.EqualValues(t, 1, release())
			_, open := <-notified
			require.True(t, open)
		}
		stop()
		for n := 1; release() > 0; n++ {
			if round%2 == 1 && n == maxUnusedMessages {
				break // the next waiter arrives while the unsubscribe is in flight
			}
		}
	}
}
