package zk

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
)

func TestAdaptiveTTL(t *testing.T) {
	t.Parallel()
	h := newHarness(t, 1)
	c, err := Dial(testCtx(t), "zk://"+h.links[0].Addr()+"?ttl=5m..10m", withLongTimeouts(&Options{}))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	locktest.RequireRotation(t, c, effectiveTTL(10*time.Minute))

	_, err = Open(testCtx(t), h.admin, &Options{MaxTTL: time.Minute})
	require.ErrorContains(t, err, "Options.MaxTTL is supported only by Dial")
}
