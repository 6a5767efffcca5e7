package backend

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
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

func TestErrorsDoNotNameTheProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		client, err := memory.Open(memory.NewServer(), &memory.Options{Link: link})
		require.NoError(t, err)
		defer client.Close()
		ctx, stop := WhileResponsive(t.Context(), &Conn{Client: client})
		defer stop()
		link.StallBoth()
		<-ctx.Done()
		require.ErrorIs(t, context.Cause(ctx), recipes.ErrUnavailable)
		require.NotContains(t, context.Cause(ctx).Error(), "lock")
	})
	for _, err := range []error{&recipes.LostError{Name: "probe"}, fmt.Errorf("lock probe: %w", context.DeadlineExceeded)} {
		require.ErrorIs(t, WithoutProbe(err), err)
		require.NotContains(t, WithoutProbe(err).Error(), "probe")
	}
}
