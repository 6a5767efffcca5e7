// Package denystore opens in-memory clients that lack a permission.
package denystore

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// Open returns a client that may neither watch a space nor write its values. It is closed when the test ends.
func Open(t testing.TB, server *memory.Server, space string, opts *recipes.ClientOptions) *recipes.Client {
	t.Helper()
	inner, err := memory.NewStore(server, nil)
	require.NoError(t, err)
	client, err := recipes.NewClient(&store{inner, space}, opts)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return client
}

type store struct {
	driver.Store
	space string
}

func (s *store) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	if old.Queue.Space == s.space {
		return driver.Entry{}, driver.ErrDenied
	}
	return s.Store.Swap(ctx, old, value)
}

func (s *store) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	if scope.Space == s.space {
		return driver.ErrDenied
	}
	return s.Store.Watch(ctx, scope, sink)
}
