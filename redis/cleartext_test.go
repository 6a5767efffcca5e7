package redis

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestDiscoveredServerGetsNoPasswordInClearText(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // ensure that nothing is sent
	for url, want := range map[string]error{
		"redis://:secret@127.0.0.1?master=m": recipes.ErrInvalid, "redis://:secret@127.0.0.1?master=m&tls=false": context.Canceled,
	} {
		target, err := parseTarget(url, "redis", "master")
		require.NoError(t, err)
		_, err = target.dialer()(ctx, "tcp", "192.0.2.1:6379")
		require.ErrorIs(t, err, want, url)
	}
}
