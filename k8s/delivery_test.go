package k8s_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

func TestDelivery(t *testing.T) {
	c := newCluster(t, kubeserver.Start(t))
	admin, err := rest.HTTPClientFor(c.admin())
	require.NoError(t, err)
	t.Cleanup(func() { utilnet.CloseIdleConnectionsFor(admin.Transport) })
	delivery.RunLeases(t, func(t testing.TB, o delivery.Options) leasetest.Client {
		config := c.admin()
		if o.Gate != nil {
			config = &rest.Config{Host: "http://" + delivery.HTTPProxy(t, o.Gate, delivery.REST, config.Host, admin.Transport)}
		}
		client, err := k8s.Open(config, &k8s.Options{Namespace: c.namespace, Lease: o.Lease()})
		require.NoError(t, err)
		return leasetest.Fenced(client)
	})
}
