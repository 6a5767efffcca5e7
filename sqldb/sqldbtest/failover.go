package sqldbtest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/faultlink"
	"github.com/lockctl/lockctl/internal/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// A Failover has two servers, of which the second takes over.
type Failover struct {
	Old, New string // their addresses
	// Dial makes a client by an address.
	Dial func(t testing.TB, addr string) *recipes.LeaseClient
	// Open makes a client over a pool that the caller owns, with its driver's defaults. It may be nil.
	Open func(t testing.TB, addr string) *recipes.LeaseClient
	// Demote has the old server take no writes any more.
	Demote func(t testing.TB)
}

// Run has a client go on on the new server when the address that it knows has moved there, while
// its connections to the old one stay open.
func (f Failover) Run(t *testing.T) {
	link, err := faultlink.New(f.Old)
	require.NoError(t, err)
	t.Cleanup(link.Close)
	f.Dial(t, f.New) // it has the table
	c := f.Dial(t, link.Addr())
	take := func(c *recipes.LeaseClient, name string) *recipes.Hold {
		m, err := c.Mutex(name, nil)
		require.NoError(t, err)
		h, err := m.Lock(testwait.Within(t))
		require.NoError(t, err)
		return h
	}
	require.NoError(t, take(c, "before").Unlock(testwait.Within(t)))
	kept := take(c, "kept")
	clients := []*recipes.LeaseClient{c}
	if f.Open != nil {
		opened := f.Open(t, link.Addr())
		require.NoError(t, take(opened, "before").Unlock(testwait.Within(t)))
		clients = append(clients, opened)
	}
	f.Demote(t)
	link.Retarget(f.New)
	for i, c := range clients {
		h, err := mutex(t, c, "after").TryLock(testwait.Within(t))
		require.NoError(t, err, "the first request of client %d reaches the new server", i)
		require.NoError(t, h.Unlock(testwait.Within(t)))
	}

	reader := f.Dial(t, f.Old)
	objects, err := reader.Objects(testwait.Within(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, objects, 1, "what is held can still be read there")
	m, err := reader.Mutex("before", nil)
	require.NoError(t, err)
	_, err = m.TryLock(testwait.Within(t))
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorContains(t, err, "read")
	_ = kept.Unlock(testwait.Within(t)) // the new server does not know it
}
