package console

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// The record of an acquisition changes no exported field of an object, but must still reach the rules.
func TestOnlyHolderThatMissesItsTurnIsAProblem(t *testing.T) {
	for _, deaf := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			server := memory.NewServer()
			client, store := hookstore.New(t, server, nil).Open(t, nil), hookstore.New(t, server, nil)
			if deaf {
				store.Once(t, "Await", driver.SpaceLock, hookstore.Hang)
			}
			c := must(New([]Backend{{Name: "mem", Client: client}}, nil))
			go live.NewWatcher(c.model, "mem", live.Hooks{}).Run(t.Context())
			go c.alerts.Run(t.Context())
			hold := must(must(client.Mutex("x", nil)).Lock(t.Context()))
			waiter := must(store.Open(t, nil).Mutex("x", nil))
			go func() { _, _ = waiter.Lock(t.Context()) }()
			time.Sleep(time.Minute)
			require.NoError(t, hold.Unlock(t.Context()))
			time.Sleep(time.Minute)
			require.Equal(t, deaf, len(c.alerts.Assess().Problems) == 1)
		})
	}
}
