package etcd_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

func TestAdaptiveTTL(t *testing.T) {
	t.Parallel()
	url := "etcd://" + etcdtest.Start(t).Addr() + "?ttl=10m..1h"
	c, err := etcd.Dial(t.Context(), url, &etcd.Options{Client: recipes.ClientOptions{ConnectTimeout: testwait.Timeout, CloseTimeout: testwait.Timeout}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	locktest.RequireRotation(t, c, time.Hour)

	_, err = etcd.Dial(t.Context(), url, &etcd.Options{MaxTTL: time.Second})
	require.ErrorContains(t, err, "Options.MaxTTL must be between the TTL (10m0s) and 24h")
}
