package job

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestDeprecatedNames(t *testing.T) {
	t.Parallel()
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	defer client.Close()
	mutex, err := client.Mutex("nightly", &recipes.MutexOptions{Kind: recipes.KindJob})
	require.NoError(t, err)
	hold, err := mutex.Lock(t.Context())
	require.NoError(t, err)

	want, err := Inspect(t.Context(), client, "nightly")
	require.NoError(t, err)
	require.NotNil(t, want.Holder)
	got, err := Look(t.Context(), client, "nightly")
	require.NoError(t, err)
	require.Equal(t, want, got)
	require.NoError(t, hold.Unlock(t.Context()))
}
