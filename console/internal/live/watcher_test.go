package live

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/memory"
)

func TestOutageStartsWhenBackendWasLastLive(t *testing.T) {
	t.Parallel()
	start := time.Now().Round(0)
	now, down := start, errors.New("connection refused")
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	defer client.Close()
	m := New([]Source{{Name: "etcd", Client: client}}, func() time.Time { return now })
	w := NewWatcher(m, "etcd", Hooks{})
	now = now.Add(time.Minute)
	w.Lost(down)
	require.Equal(t, start, m.Backends()[0].Since, "the backend has never been live")

	w.Synced()
	now = now.Add(time.Minute)
	w.Lost(down)
	require.Equal(t, now, m.Backends()[0].Since)
}
