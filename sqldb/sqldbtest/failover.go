package sqldbtest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// A Failover describes two servers, where the new server takes over from the old one.
type Failover struct {
	Old, New string // the servers' addresses
	// Dial returns a client that is connected to the given address.
	Dial func(t testing.TB, addr string) *recipes.LeaseClient
	// Open, if not nil, returns a client that uses a caller-owned pool with the SQL driver's defaults.
	Open func(t testing.TB, addr string) *recipes.LeaseClient
	// Demote makes the old server read-only.
	Demote func(t testing.TB)
}

// Run tests that a client switches to the new server after its address is redirected there, even though its
// connections to the old server stay open.
func (f Failover) Run(t *testing.T) {
	link, err := faultlink.New(f.Old)
	require.NoError(t, err)
	t.Cleanup(link.Close)
	f.Dial(t, f.New) // creates the table
	c := f.Dial(t, link.Addr())
	take := func(c *recipes.LeaseClient, name string) *recipes.Hold {
		h, err := mutex(t, c, name).Lock(testwait.Context(t))
		require.NoError(t, err)
		return h
	}
	require.NoError(t, take(c, "before").Unlock(testwait.Context(t)))
	kept := take(c, "kept")
	clients := []*recipes.LeaseClient{c}
	if f.Open != nil {
		opened := f.Open(t, link.Addr())
		require.NoError(t, take(opened, "before").Unlock(testwait.Context(t)))
		clients = append(clients, opened)
	}
	f.Demote(t)
	link.Retarget(f.New)
	for i, c := range clients {
		h, err := mutex(t, c, "after").TryLock(testwait.Context(t))
		require.NoError(t, err, "the first request of client %d reaches the new server", i)
		require.NoError(t, h.Unlock(testwait.Context(t)))
	}

	reader := f.Dial(t, f.Old)
	objects, err := reader.Objects(testwait.Context(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, objects, 1, "the old server can still list held locks")
	_, err = mutex(t, reader, "before").TryLock(testwait.Context(t))
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorContains(t, err, "read")
	_ = kept.Unlock(testwait.Context(t)) // the new server has no such lease
}
