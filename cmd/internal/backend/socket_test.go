package backend

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

func TestMissingSocketIsNamed(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{"etcd:///?socket=", "mysql://u@/db?socket=", "postgres://u@/db?socket=", "unix://"} {
		b, err := Parse(prefix + t.TempDir() + "/s")
		require.NoError(t, err)
		_, err = b.Store.dial(testwait.Context(t), b.url, Options{})
		require.ErrorIs(t, err, recipes.ErrUnavailable, prefix)
		require.ErrorContains(t, err, "no such file", prefix)
	}
}
