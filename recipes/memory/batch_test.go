package memory_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/puttest"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestSwapBatchConflicts(t *testing.T) {
	store, err := memory.NewStore(memory.NewServer(), nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	puttest.RunConflicts(t, store)
}
