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

// TestListenerEndsEarly ends listeners at any moment of their first subscription.
func TestListenerEndsEarly(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: redisserver.Start(t).Addr()})
	defer func() { require.NoError(t, client.Close()) }()
	for range soak.Or(2000, 20000) {
		l := newListener(client)
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			if c, err := l.watch(context.Background(), "any"); err == nil {
				<-c // closed
			}
		}()
		time.Sleep(rand.N(time.Millisecond)) // any moment
		l.close()
		<-ended
	}
}

// TestListenerGivesUpUnheeded has others release a lock that nobody here waits for any more, and then waits for it again.
func TestListenerGivesUpUnheeded(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: redisserver.Start(t).Addr()})
	defer func() { require.NoError(t, client.Close()) }()
	l := newListener(client)
	defer l.close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // too short for the periodic check to do it each time
	defer cancel()
	release := func() (subscribers int64) {
		subscribers, err := client.Publish(ctx, "busy", "").Result()
		require.NoError(t, err)
		return subscribers
	}
	for round := range 100 {
		waiting, stop := context.WithCancel(ctx)
		told, err := l.watch(waiting, "busy")
		require.NoError(t, err)
		for range 2 * mostUnheeded {
			require.EqualValues(t, 1, release())
			_, open := <-told
			require.True(t, open)
		}
		stop()
		for n := 1; release() > 0; n++ {
			if round%2 == 1 && n == mostUnheeded {
				break // the next waiter comes while it is being given up
			}
		}
	}
}
