package redis_test

import (
	"context"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	redsyncgoredis "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// A peer is another lock library. Its locks expire after a minute.
type peer struct {
	lock   func(key string) error
	unlock func(key string) error
}

func peers(t *testing.T, clients ...*goredis.Client) map[string]peer {
	t.Helper()
	var pools []redsyncredis.Pool
	for _, c := range clients {
		pools = append(pools, redsyncgoredis.NewPool(c))
	}
	sync := redsync.New(pools...)
	mutexes := map[string]*redsync.Mutex{}
	locks := map[string]*redislock.Lock{}
	all := map[string]peer{"redsync": {
		lock: func(key string) error {
			mutexes[key] = sync.NewMutex(key, redsync.WithTries(1), redsync.WithExpiry(time.Minute))
			return mutexes[key].LockContext(testContext(t))
		},
		unlock: func(key string) error {
			_, err := mutexes[key].UnlockContext(testContext(t))
			return err
		},
	}}
	if len(clients) == 1 {
		all["redislock"] = peer{
			lock: func(key string) (err error) {
				locks[key], err = redislock.Obtain(testContext(t), clients[0], key, time.Minute, nil)
				return err
			},
			unlock: func(key string) error { return locks[key].Release(testContext(t)) },
		}
	}
	return all
}

// TestInteropWithOtherLibraries checks exclusion and handoff in both directions.
func TestInteropWithOtherLibraries(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	c := dial(t, "redis://"+server.Addr()+"?prefix=locks:&poll=20ms", nil)
	for name, p := range peers(t, server.Client(t)) {
		t.Run(name, func(t *testing.T) {
			m := mutex(t, c, name)
			h := locktest.Lock(t, m.Lock)
			require.Error(t, p.lock("locks:"+name))
			require.NoError(t, h.Context().Err())
			require.NoError(t, h.Unlock(testContext(t)))

			require.NoError(t, p.lock("locks:"+name))
			_, err := m.TryLock(testContext(t))
			require.ErrorIs(t, err, recipes.ErrHeld)
			require.NotEmpty(t, soleHolder(t, c, name).ID)
			got := make(chan error, 1)
			go func() {
				got <- m.Do(testContext(t), func(context.Context, *recipes.Hold) error { return nil })
			}()
			require.NoError(t, p.unlock("locks:"+name))
			require.NoError(t, <-got)
		})
	}
}

func TestRedlockInteropWithRedsync(t *testing.T) {
	t.Parallel()
	n := newRedlockFixture(t)
	var clients []*goredis.Client
	for _, s := range n.servers {
		clients = append(clients, s.Client(t))
	}
	c, err := redis.OpenRedlock(clients, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	p := peers(t, clients...)["redsync"]
	h := unfencedLock(t, c, "both")
	require.Error(t, p.lock("both"))
	require.NoError(t, h.Context().Err())
	require.NoError(t, h.Unlock(testContext(t)))
	require.NoError(t, p.lock("both"))
	require.ErrorIs(t, tryUnfenced(t, c, "both"), recipes.ErrHeld)
	require.NoError(t, p.unlock("both"))
	require.NoError(t, tryUnfenced(t, c, "both"))
}
