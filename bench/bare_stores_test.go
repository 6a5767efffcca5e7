package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
)

// A client that never waits fills its channel with notifications. TestMain detects a goroutine that stays blocked on it.
func TestBareRedisClosesWithUnreadNotifications(t *testing.T) {
	t.Parallel()
	var c clientSet
	cycle, err := bareRedis(t.Context(), &c, benchEnv{name: "x", clients: 2}, []string{redisserver.Start(t).Addr()})
	require.NoError(t, err)
	for range 300 {
		require.NoError(t, cycle(t.Context(), func() {}))
	}
	require.NoError(t, c.close())
}
