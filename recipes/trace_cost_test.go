package recipes

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

func TestNoTraceAllocatesNothing(t *testing.T) {
	m := &Mutex{lockable{client: &Client{}, queue: driver.Queue{Space: driver.SpaceLock}, lockConfig: &lockConfig{}}}
	ctx, taken := context.Background(), 0
	require.Zero(t, testing.AllocsPerRun(100, func() {
		_, _ = m.traced(ctx, KindMutex, func(context.Context) (*Hold, error) {
			taken++
			return nil, nil
		})
	}))
	require.Positive(t, taken)
}
