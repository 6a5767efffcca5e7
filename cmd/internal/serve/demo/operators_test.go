package demo

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// stopDuringStall stops freezeBilling while the server is unresponsive, and returns the remaining freezes and the log.
func stopDuringStall(t *testing.T, stall time.Duration) (freezes []recipes.Freeze, log string) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		client, err := memory.Open(memory.NewServer(), &memory.Options{Link: link})
		require.NoError(t, err)
		defer func() { require.NoError(t, client.Close()) }()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		logf := func(format string, args ...any) { log += fmt.Sprintf(format, args...) }
		done := make(chan error, 1)
		go func() { done <- freezeBilling(sim{ctx: ctx, client: client, logf: logf}) }()
		time.Sleep(time.Minute) // the freeze takes effect
		link.StallBoth()
		stop()
		time.Sleep(stall)
		link.Resume()
		require.NoError(t, <-done)
		freezes, err = client.Freezes(t.Context())
		require.NoError(t, err)
	})
	return freezes, log
}

func TestFreezeEndsOnSlowServer(t *testing.T) {
	freezes, log := stopDuringStall(t, 3*time.Second)
	require.Empty(t, freezes)
	require.Empty(t, log)
}

func TestRemainingFreezeIsReported(t *testing.T) {
	freezes, log := stopDuringStall(t, 2*cleanupTimeout)
	require.Len(t, freezes, 1)
	require.Contains(t, log, `"lockctl unfreeze billing/"`)
}
