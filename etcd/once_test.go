package etcd_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

func TestOnceWithNoRoomForItsReads(t *testing.T) {
	t.Parallel()
	c := dial(t, "etcd://"+etcdtest.StartInstalled(t, "--max-txn-ops", "6"), nil)
	once, err := recipes.NewOnce[string](c, "pay", &recipes.OnceOptions{Retention: time.Hour})
	require.NoError(t, err)
	for _, result := range []string{"first", "second"} {
		got, err := once.Do(testwait.Context(t), "key", func(context.Context, *recipes.Hold) (string, error) { return result, nil })
		require.NoError(t, err)
		require.Equal(t, "first", got)
	}
}
