package memory_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestLeases(t *testing.T) {
	t.Parallel()
	leasetest.Run(t, func(testing.TB) leasetest.Server { return &leaseHarness{} })
}

// leaseHarness implements leasetest.Server.
type leaseHarness struct {
	simtime.InProcess
	server memory.LeaseServer
}

func (h *leaseHarness) Open(t testing.TB, o leasetest.Options) leasetest.Client {
	t.Helper()
	options := &memory.LeaseOptions{Lease: o.Lease()}
	if o.Link != nil {
		options.Link = o.Link.(*memory.Link)
	}
	c, err := memory.OpenLeases(&h.server, options)
	require.NoError(t, err)
	return leasetest.Fenced(c)
}

func (h *leaseHarness) URL() string { return "" }

func (h *leaseHarness) Link(testing.TB) leasetest.Link { return &memory.Link{} }

func (h *leaseHarness) Restart(testing.TB) bool { return false }

func TestInvalidLeaseOptions(t *testing.T) {
	_, err := memory.OpenLeases(nil, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	for _, o := range []recipes.LeaseOptions{{TTL: 1}, {TTL: -1}, {Poll: -1}, {Client: recipes.ClientOptions{ConnectTimeout: -1}}} {
		_, err := memory.OpenLeases(&memory.LeaseServer{}, &memory.LeaseOptions{Lease: o})
		require.ErrorIs(t, err, recipes.ErrInvalid, "%+v", o)
	}
}
