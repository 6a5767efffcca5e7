package ratelimit

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/memory"
)

// During an outage, requests for more than one second's worth of tokens are admitted as tokens accrue, and waiters take
// priority.
func TestDecayAdmitsLargeCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		client := newClient(t, memory.NewServer(), link)
		l := mustNew(t, client, &Options{Config: Config{Rate: PerSecond(2), Burst: 10}, OnUnavailable: Decay})
		_, err := l.WaitN(t.Context(), "", 10)
		require.NoError(t, err)
		link.StallBoth()
		start, spent := time.Now(), int64(0)
		pollUntilAdmitted := func(n int64) {
			for ok := false; !ok; time.Sleep(10 * time.Millisecond) {
				require.Less(t, time.Since(start), time.Minute)
				d := mustAllowN(t, l, "", n)
				ok = d.OK
			}
			spent += n
		}
		for range 2 {
			pollUntilAdmitted(8)
			done := make(chan error, 1)
			r, err := l.ReserveN(t.Context(), "", 6)
			require.NoError(t, err)
			go func() {
				_, err := r.Wait(t.Context())
				done <- err
			}()
			pollUntilAdmitted(1)
			select {
			case <-r.Ready():
			default:
				t.Error("Allow was admitted ahead of a waiter")
			}
			require.NoError(t, <-done)
			spent += 6
		}
		require.LessOrEqual(t, float64(spent), 2*time.Since(start).Seconds()+10)
		link.Resume()
		require.NoError(t, l.Close(context.Background()))
		require.NoError(t, client.Close())
	})
}
