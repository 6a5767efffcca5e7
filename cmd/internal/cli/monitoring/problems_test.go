package monitoring

import (
	"cmp"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestLongHoldsAreConfirmed(t *testing.T) {
	t.Parallel()
	old, now := time.Now().Add(-5*time.Hour), time.Now()
	listings := []map[string]time.Time{
		{"stuck": old, "acquired just before the first listing": old, "acquired just before the second listing": now},
		{"stuck": old, "acquired just before the first listing": now, "acquired just before the second listing": old},
	}
	found, err := evaluateConfirmed(t.Context(), problems.Defaults(), problems.Source{}, func() (objects []recipes.Object, _ error) {
		for name, since := range listings[0] {
			objects = append(objects, recipes.Object{
				Kind: recipes.KindMutex, Name: name, Entries: []recipes.Entry{{Since: old}}, Holding: 1, HoldingSince: []time.Time{since},
			})
		}
		listings = listings[1:]
		return objects, nil
	})
	require.NoError(t, err)
	require.Len(t, found, 1)
	require.Equal(t, "stuck", found[0].Name)
}

// TestStuckHandoffIsConfirmed checks "problems" and "why" with a candidate that learns of its turn late, or never.
func TestStuckHandoffIsConfirmed(t *testing.T) {
	for delay, want := range map[time.Duration]struct {
		why, problem bool
		took         time.Duration
	}{
		500 * time.Millisecond: {},
		20 * time.Second:       {true, false, 30 * time.Second},
		3 * time.Second:        {true, false, 3 * time.Second},
		time.Hour:              {true, true, 30 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := memory.NewServer()
			client, slow := hookstore.New(t, server, nil).Open(t, nil), hookstore.New(t, server, nil)
			slow.Once(t, "Ahead", driver.SpaceLock, func(ctx context.Context, apply func() error) error {
				return cmp.Or(retry.Sleep(ctx, delay), apply())
			})
			first, err := election.New(client, "x", nil)
			require.NoError(t, err)
			lead, err := first.Campaign(t.Context(), "")
			require.NoError(t, err)
			next, err := election.New(slow.Open(t, nil), "x", nil)
			require.NoError(t, err)
			go func() { _, _ = next.Campaign(t.Context(), "") }()
			time.Sleep(time.Minute)
			require.NoError(t, lead.Resign(t.Context()))

			why, err := investigate(t.Context(), &backend.Conn{Client: client, Recipes: client}, "x")
			require.NoError(t, err)
			require.Equal(t, want.why, why.Unstarted != nil, delay)
			start := time.Now()
			found, err := evaluateConfirmed(t.Context(), problems.Defaults(), problems.Source{}, func() ([]recipes.Object, error) {
				return client.Objects(t.Context(), recipes.Filter{})
			})
			require.NoError(t, err)
			require.Equal(t, want.problem, len(found) == 1, delay)
			require.InDelta(t, want.took, time.Since(start), float64(time.Second), delay)
		})
	}
}
