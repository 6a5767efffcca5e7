package delivery

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

// leaseTTL is short because a late acquire can block a lock until the lease expires.
const leaseTTL = 4 * time.Second

// leaseScenarios are those of lease stores.
var leaseScenarios = []scenario{
	{
		name:   "lock and release",
		script: "S lock; A trylock; S unlock; A lock; S trylock; B trylock; A unlock; S lock; B trylock; S unlock",
		grants: "S A S",
	},
	{
		name:   "renew",
		script: "S lock; S renew; A trylock; S renew; A trylock; S unlock; A lock; A unlock",
		grants: "S A",
	},
	{
		name:   "break",
		script: "A lock; S break A; B lock; C trylock; B unlock",
		grants: "A B",
	},
}

// RunLeases tests a lease store. open creates a client, which the suite closes.
func RunLeases(t *testing.T, open func(t testing.TB, o Options) leasetest.Client) {
	runAll(t, leaseScenarios, target{
		ttl: leaseTTL,
		open: func(t testing.TB, name string, o Options) client {
			c := open(t, o)
			mutex, err := c.Mutex(name, nil)
			require.NoError(t, err)
			return &leaseClient{c, name, mutex}
		},
	})
}

// A leaseClient is a client of a lease store.
type leaseClient struct {
	leasetest.Client
	name  string
	mutex leasetest.Mutex
}

func (c *leaseClient) lock(ctx context.Context) (recipes.Held, error)    { return c.mutex.Lock(ctx) }
func (c *leaseClient) tryLock(ctx context.Context) (recipes.Held, error) { return c.mutex.TryLock(ctx) }

func (c *leaseClient) inspect(ctx context.Context) (recipes.Object, error) {
	return c.Lock(ctx, c.name)
}

func (c *leaseClient) breakEntry(ctx context.Context, entry recipes.Entry) error {
	return c.Break(ctx, c.name, entry)
}

// blocked infers a wait from another owner's lease, because lease stores do not list waiters.
func (c *leaseClient) blocked(o recipes.Object, label string) bool {
	return slices.ContainsFunc(o.Entries, func(e recipes.Entry) bool { return e.Owner.Label != label })
}
