package zk

import (
	"context"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

func TestWaiterCosts(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	detachtest.RunWaiterCosts(t, zkserver.Start(t, 1).Addrs()[0], func(ctx context.Context, addr string) (*recipes.Client, error) {
		return Dial(ctx, "zk://"+addr, withLongTimeouts(&Options{TTL: quiet.TTL}))
	})
}
