package memory

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

func TestNeverShortens(t *testing.T) {
	leasetest.RunNeverShortens(t, &leaser{&LeaseServer{}, &Link{}})
}

func TestDelivery(t *testing.T) {
	soak.Heavy(t)
	var servers sync.Map // by namespace
	delivery.SimulateLeases(t, func(t testing.TB, o delivery.Options) leasetest.Client {
		server, _ := servers.LoadOrStore(o.Namespace, &LeaseServer{})
		var store driver.Leaser = &leaser{server.(*LeaseServer), &Link{}}
		if o.Gate != nil {
			store = delivery.Leaser(o.Gate, store)
		}
		options := o.Lease()
		c, err := recipes.NewLeaseClient(store, &options)
		require.NoError(t, err)
		return delivery.Fenced(c)
	})
}
