package ratelimit

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/memory"
)

func TestDeprecatedNames(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	defer client.Close()
	_, err = Set(ctx, client, "api", Config{Rate: PerSecond(5)})
	require.NoError(t, err)
	require.NoError(t, NoteRefused(ctx, client, "api", "ann", 3))

	state, err := Inspect(ctx, client, "api")
	require.NoError(t, err)
	require.True(t, state.Set)
	oldState, err := Look(ctx, client, "api")
	require.NoError(t, err)
	require.Equal(t, state, oldState)

	refused, err := TopRefused(ctx, client, "api")
	require.NoError(t, err)
	require.Len(t, refused, 1)
	oldRefused, err := LookRefused(ctx, client, "api")
	require.NoError(t, err)
	require.Equal(t, refused, oldRefused)
}
