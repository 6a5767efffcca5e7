package backend

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestSlowBackendIsReported(t *testing.T) {
	for name, policy := range map[string]TimeoutPolicy{"ShortTimeout": ShortTimeout, "WhileResponsive": WhileResponsive} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link, notes := &memory.Link{}, make(chan string, 8)
				client, err := memory.Open(memory.NewServer(), &memory.Options{Link: link})
				require.NoError(t, err)
				b := Backend{Store: Store{timeout: 20 * time.Second}, warn: func(note string) { notes <- note }}
				c := &Conn{Backend: b, Client: client, connectTime: 16 * time.Second}
				_, stop := policy(t.Context(), c)
				stop()
				time.Sleep(time.Minute)
				require.Empty(t, notes, "the command has finished")

				link.StallBoth()
				start := time.Now()
				c.ctx, c.stop = policy(t.Context(), c)
				require.Contains(t, <-notes, "still waiting")
				require.Equal(t, slowAfter, time.Since(start))
				<-c.ctx.Done()
				link.Resume()
				err = c.ctx.Err()
				c.Close(&err)
				require.ErrorContains(t, err, "connecting took 16s")
			})
		})
	}
}

func TestConnectTimeExplainsOnlyOutages(t *testing.T) {
	slow, fast := &Conn{connectTime: time.Minute}, &Conn{connectTime: time.Second}
	require.NoError(t, slow.withConnectTime(nil))
	require.Equal(t, recipes.ErrHeld, slow.withConnectTime(recipes.ErrHeld))
	require.Equal(t, recipes.ErrUnavailable, fast.withConnectTime(recipes.ErrUnavailable))
	require.ErrorIs(t, slow.withConnectTime(context.DeadlineExceeded), context.DeadlineExceeded)
}
