package etcd_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/recipes"
)

// TestFailoverBehindLoadBalancer gives the client one address for a whole cluster. The load balancer routes new
// connections to a second member, and then the first member fails.
func TestFailoverBehindLoadBalancer(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*etcdtest.Cluster, *faultlink.Link){
		"partitioned member":  func(c *etcdtest.Cluster, _ *faultlink.Link) { partitionMember(t, c, c.Members[0]) },
		"unresponsive member": func(_ *etcdtest.Cluster, l *faultlink.Link) { l.Stall(faultlink.Both) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := etcdtest.StartCluster(t, 3)
			cluster.Leader(t)
			first := newLink(t, cluster.Members[0])
			balancer, err := faultlink.New(first.Addr())
			require.NoError(t, err)
			t.Cleanup(balancer.Close)

			c := dial(t, "etcd://"+balancer.Addr(), nil)
			hold := lock(t, mutex(t, c, "job"))
			balancer.Retarget(cluster.Members[1].Addr())
			fail(cluster, first)
			_, err = c.Objects(t.Context(), recipes.Filter{})
			require.NoError(t, err)
			unlock(t, lock(t, mutex(t, c, "next")))
			unlock(t, hold)
		})
	}
}
