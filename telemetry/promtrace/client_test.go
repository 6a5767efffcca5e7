package promtrace_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/telemetry/promtrace"
)

// TestGaugesReturnToZero checks the gauges for waits, holds and sessions, regardless of how each one ended.
func TestGaugesReturnToZero(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewPedanticRegistry()
	trace, err := promtrace.New(reg, nil)
	require.NoError(t, err)
	var options memory.Options
	options.Client.Trace = trace
	client, err := memory.Open(memory.NewServer(), &options)
	require.NoError(t, err)
	defer client.Close()

	ctx := t.Context()
	mutex, err := client.Mutex("a/mutex", nil)
	require.NoError(t, err)
	hold, err := mutex.Lock(ctx)
	require.NoError(t, err)
	_, err = mutex.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.NoError(t, hold.Unlock(ctx))
	_, err = mutex.Lock(ctx) // held until the client is closed
	require.NoError(t, err)

	queue, err := recipes.NewQueue[string](client, "a/queue", nil)
	require.NoError(t, err)
	for range 2 {
		_, err = queue.Put(ctx, "work", nil)
		require.NoError(t, err)
	}
	item, err := queue.Take(ctx)
	require.NoError(t, err)
	require.NoError(t, item.Ack(ctx))
	item, err = queue.Take(ctx)
	require.NoError(t, err)
	require.NoError(t, item.Return(ctx, time.Hour))

	candidate, err := election.New(client, "a/election", nil)
	require.NoError(t, err)
	_, err = candidate.Campaign(ctx, "")
	require.NoError(t, err)
	require.Equal(t, map[string]float64{"mutex": 1, "election": 1, "queue": 0}, gaugeByKind(t, reg, "lockctl_holds"))
	require.Equal(t, map[string]float64{"": 1}, gaugeByKind(t, reg, "lockctl_sessions"))

	require.NoError(t, client.Close())
	require.Equal(t, map[string]float64{"mutex": 0, "election": 0, "queue": 0}, gaugeByKind(t, reg, "lockctl_holds"))
	require.Equal(t, map[string]float64{"mutex": 0, "election": 0, "queue": 0}, gaugeByKind(t, reg, "lockctl_waiters"))
	require.Equal(t, map[string]float64{"": 0}, gaugeByKind(t, reg, "lockctl_sessions"))
}

// gaugeByKind returns a gauge's values by their kind label.
func gaugeByKind(t *testing.T, reg prometheus.Gatherer, name string) map[string]float64 {
	t.Helper()
	families, err := reg.Gather()
	require.NoError(t, err)
	values := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			kind := ""
			for _, l := range m.GetLabel() {
				if l.GetName() == "kind" {
					kind = l.GetValue()
				}
			}
			if f.GetName() == name {
				values[kind] += m.GetGauge().GetValue()
			}
		}
	}
	return values
}
