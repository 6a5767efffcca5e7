package ratelimit

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func newStore(t testing.TB, server *memory.Server, o *memory.Options) driver.Store {
	t.Helper()
	store, err := memory.NewStore(server, o)
	require.NoError(t, err)
	return store
}

// clientOf returns a client of store, which the caller must close.
func clientOf(t testing.TB, store driver.Store) *recipes.Client {
	t.Helper()
	client, err := recipes.NewClient(store, nil)
	require.NoError(t, err)
	return client
}

// mustNew returns a limiter named "api", which the caller must close.
func mustNew(t testing.TB, client *recipes.Client, o *Options) *Limiter {
	t.Helper()
	l, err := New(client, "api", o)
	require.NoError(t, err)
	return l
}

func mustAllow(t testing.TB, l *Limiter, key string) Decision {
	t.Helper()
	d, err := l.Allow(t.Context(), key)
	require.NoError(t, err)
	return d
}

func mustAllowN(t testing.TB, l *Limiter, key string, n int64) Decision {
	t.Helper()
	d, err := l.AllowN(t.Context(), key, n)
	require.NoError(t, err)
	return d
}
