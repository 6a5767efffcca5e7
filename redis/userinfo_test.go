package redis_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// TestPasswordInPlaceOfUser uses redis-cli's form of a URL, in which a userinfo without a colon is the password.
func TestPasswordInPlaceOfUser(t *testing.T) {
	server := redisserver.Start(t)
	require.NoError(t, server.Client(t).ConfigSet(testContext(t), "requirepass", "hunter2").Err())
	for _, variable := range []string{"", "other"} {
		t.Setenv("LOCKCTL_PASSWORD", variable)
		for _, query := range []string{"", "?cluster=true"} {
			_, err := redis.DialLeases(testContext(t), "redis://hunter2@"+server.Addr()+query, nil)
			require.ErrorIs(t, err, recipes.ErrDenied)
			require.ErrorContains(t, err, "redis://:PASSWORD@host")
			require.NotContains(t, err.Error(), "hunter2")
		}
	}
}
