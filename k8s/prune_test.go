package k8s_test

import (
	"fmt"
	"net/http"
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	coordination "k8s.io/api/coordination/v1"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

// testPrune checks that only the Leases of lockctl's own crashed holders are deleted, and only after one TTL.
func testPrune(t *testing.T, c *cluster) {
	tier.RealTime(t)
	const longAgo = `renewTime: "2001-01-01T00:00:00.000000Z", leaseDurationSeconds: 1`
	own := func(name, more string) string {
		return fmt.Sprintf("name: %s, annotations: {lockctl/name: %[1]s, lockctl/id: id}%s", name, more)
	}
	const crashed = 55 // more than one batch
	for i := range crashed {
		c.createLease(t, own(fmt.Sprint("crashed-", i), ""), "holderIdentity: host_id, "+longAgo)
	}
	c.createLease(t, own("released", ""), longAgo)
	c.createLease(t, "name: foreign", "holderIdentity: other, "+longAgo)
	c.createLease(t, "name: foreign-free", longAgo)
	c.createLease(t, own("taken-over", ""), "holderIdentity: other, "+longAgo)
	c.createLease(t, own("with-finalizer", ", finalizers: [example.com/keep]"), "holderIdentity: host_id, "+longAgo)
	client := c.client(t, c.admin(), noTimers)
	lock(t, client, "held")

	start := time.Now()
	removed, err := client.Prune(testContext(t), nil)
	require.NoError(t, err)
	require.Equal(t, crashed+1, removed)
	require.GreaterOrEqual(t, time.Since(start), time.Second, "an old renewTime alone proves nothing")
	var list coordination.LeaseList
	c.Do(t, http.MethodGet, path.Dir(c.path("any")), nil, &list)
	var names []string
	for _, l := range list.Items {
		names = append(names, l.Name)
	}
	require.ElementsMatch(t, []string{"foreign", "foreign-free", "taken-over", "with-finalizer", "held"}, names)
}
