package etcdtest

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/server/etcdserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A Cluster is a multi-member etcd cluster for one test.
type Cluster struct {
	Members []*Server

	t testing.TB
}

// StartCluster runs a cluster of n members until the test ends.
func StartCluster(t testing.TB, n int) *Cluster {
	t.Helper()
	addrs := map[string]string{}
	for i := range n {
		addrs[memberName(i)] = freeAddr(t)
	}
	c := &Cluster{t: t}
	for i := range n {
		o := Options()
		o.Name, o.Members = memberName(i), addrs
		c.Members = append(c.Members, newServer(t, o))
	}
	c.start(t)
	return c
}

func memberName(i int) string { return fmt.Sprintf("member-%d", i+1) }

// start starts all members concurrently, because none becomes ready without a quorum.
func (c *Cluster) start(t testing.TB) {
	t.Helper()
	errs := make([]error, len(c.Members))
	var wg sync.WaitGroup
	for i, m := range c.Members {
		wg.Go(func() { errs[i] = m.start() })
	}
	wg.Wait()
	require.NoError(t, errors.Join(errs...))
}

// Addrs returns the members' client addresses.
func (c *Cluster) Addrs() []string {
	var addrs []string
	for _, m := range c.Members {
		addrs = append(addrs, m.Addr())
	}
	return addrs
}

// Client returns a client of all members, which is closed when the test ends.
func (c *Cluster) Client(t testing.TB) *clientv3.Client {
	t.Helper()
	return c.Members[0].ClientAt(t, c.Addrs()...)
}

// Restart stops all members, then starts all with the same data and addresses.
func (c *Cluster) Restart(t testing.TB) {
	t.Helper()
	var wg sync.WaitGroup
	for _, m := range c.Members {
		wg.Go(m.Stop)
	}
	wg.Wait()
	for _, m := range c.Members {
		m.awaitFreePorts(t)
	}
	c.start(t)
}

// Leader waits until exactly one running member is the leader, and returns it.
func (c *Cluster) Leader(t testing.TB) *Server {
	t.Helper()
	deadline := time.Now().Add(startTimeout)
	for time.Now().Before(deadline) {
		var leaders []*Server
		for _, m := range c.Members {
			if m.server != nil && m.server.IsLeader() {
				leaders = append(leaders, m)
			}
		}
		if len(leaders) == 1 {
			return leaders[0]
		}
		time.Sleep(5 * time.Millisecond)
	}
	t.Fatal("the cluster has no leader")
	return nil
}

// Isolate partitions the member from its peers in both directions. Clients can still reach it. If the
// members are not embedded, Isolate skips the test.
func (c *Cluster) Isolate(member *Server) {
	for _, m := range c.Members {
		if m != member {
			c.embedded(member).CutPeer(c.embedded(m))
		}
	}
}

func (c *Cluster) embedded(member *Server) *etcdserver.Server {
	server, ok := member.server.(*etcdserver.Server)
	if !ok {
		c.t.Skip("only an embedded server can simulate this fault")
	}
	return server
}

// Rejoin undoes Isolate.
func (c *Cluster) Rejoin(member *Server) {
	for _, m := range c.Members {
		if m != member {
			c.embedded(member).MendPeer(c.embedded(m))
		}
	}
}

// BlockWrites keeps a member from applying writes until unblock is called or the test ends, as a stuck disk does.
func (c *Cluster) BlockWrites(t testing.TB, member *Server) (unblock func()) {
	server := c.embedded(member)
	testwait.Eventually(t, "the cluster version", func() bool { // a member that gets stuck on that write serves no reads either
		var v struct{ EtcdServer, EtcdCluster string }
		return get(member.Addr(), "/version", &v) == nil && strings.HasPrefix(v.EtcdServer, strings.TrimSuffix(v.EtcdCluster, "0"))
	})
	unblock = sync.OnceFunc(server.BlockWrites())
	t.Cleanup(unblock)
	return unblock
}
