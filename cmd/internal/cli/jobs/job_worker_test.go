package jobs

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestDescribeJobEvent(t *testing.T) {
	t.Parallel()
	tick := time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	b, err := backend.Parse("etcd://h:1?user=u")
	require.NoError(t, err)
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	defer client.Close()
	for want, e := range map[string]job.Event{
		"etcd://h:1 is unavailable, retrying: gone":                   {Kind: job.Unreachable, Err: errors.New("gone")},
		`job "x": skipped 1 tick, most recently 2026-03-01T03:00:00Z`: {Kind: job.Skipped, Skipped: 1, Tick: tick},
		`job "x": tick 2026-03-01T03:00:00Z was abandoned by h; will retry`: {
			Kind: job.Ended, Again: true, Attempt: job.Attempt{Tick: tick, By: recipes.Owner{Program: "h"}, Outcome: job.Abandoned},
		},
	} {
		e.Name = "x"
		text, important := describeJobEvent(b, e)
		require.Equal(t, want, text)
		require.True(t, important)
		require.NotEmpty(t, newJobEventJSON(&backend.Conn{Backend: b, Client: client}, e).Type)
	}
}
