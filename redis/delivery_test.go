package redis_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/redis"
)

// gatedAddr returns the address through which a client of the delivery suite reaches the server.
func gatedAddr(t testing.TB, o delivery.Options, server *redisserver.Server) string {
	if o.Gate == nil {
		return server.Addr()
	}
	return delivery.TCPProxy(t, o.Gate, delivery.Redis, server.Addr())
}

func TestDelivery(t *testing.T) {
	soak.Heavy(t)
	server := redisserver.Start(t)
	open := func(t testing.TB, o delivery.Options) leasetest.Client {
		c, err := redis.DialLeases(t.Context(), "redis://"+gatedAddr(t, o, server), &redis.Options{Lease: o.Lease()})
		require.NoError(t, err)
		return delivery.Fenced(c)
	}
	loadScripts(t, open(t, delivery.Options{}))
	delivery.RunLeases(t, open)
}

func TestDeliveryRedlock(t *testing.T) {
	soak.Heavy(t)
	servers := []*redisserver.Server{redisserver.Start(t), redisserver.Start(t), redisserver.Start(t)}
	open := func(t testing.TB, o delivery.Options) leasetest.Client {
		var addrs []string
		for _, server := range servers {
			addrs = append(addrs, gatedAddr(t, o, server))
		}
		c, err := redis.DialRedlock(t.Context(), "redlock://"+strings.Join(addrs, ","), &redis.RedlockOptions{
			Options: redis.Options{Lease: o.Lease()}, NodeTimeout: o.TTL / 4,
		})
		require.NoError(t, err)
		return delivery.Unfenced(c)
	}
	loadScripts(t, open(t, delivery.Options{}))
	delivery.RunLeases(t, open)
}

// loadScripts uses each script once and closes the client, so that no run spends its fault on a NOSCRIPT error.
func loadScripts(t *testing.T, c leasetest.Client) {
	m, err := c.Mutex("warm-up", nil)
	require.NoError(t, err)
	hold := locktest.Lock(t, m.Lock)
	require.NoError(t, hold.Publish(testwait.Context(t), 1))
	require.NoError(t, hold.Unlock(testwait.Context(t)))
	require.NoError(t, c.Close())
}
