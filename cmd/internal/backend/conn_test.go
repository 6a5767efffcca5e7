package backend

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestOpenRefusesPasswordInClearText(t *testing.T) {
	t.Setenv("LOCKCTL_PASSWORD", "secret")
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // ensure that nothing is sent
	for _, url := range []string{
		"etcd://ann@db.invalid?ttl=5s", "zk://ann@db.invalid?ttl=5s", "redis://ann@db.invalid?ttl=5s", "redis://:secret@db.invalid?leases=true",
		"redlock://ann@a.invalid,b.invalid,c.invalid?ttl=5s",
	} {
		b, err := Parse(url)
		require.NoError(t, err)
		_, err = b.Open(ctx, Options{})
		require.ErrorIs(t, err, recipes.ErrInvalid, url)
		require.ErrorContains(t, err, "in clear text: add tls=true, or tls=false", url)
	}
}
