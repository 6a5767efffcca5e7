package k8s_test

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	coordination "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/kubeapi"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

var within = testwait.Within

// calm is for clients that neither renew nor poll while a test lasts.
var calm = leasetest.Options{TTL: time.Hour, Poll: time.Hour}

func (c *cluster) admin() *rest.Config { return c.Config(c.Addr, kubeserver.Admin) }

func (c *cluster) client(t *testing.T, config *rest.Config, o leasetest.Options) *recipes.LeaseClient {
	t.Helper()
	client, err := k8s.Open(config, &k8s.Options{Namespace: c.namespace, Lease: o.Lease()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return client
}

func mutex(t *testing.T, client *recipes.LeaseClient, name string) *recipes.LeaseMutex {
	t.Helper()
	m, err := client.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

func (c *cluster) path(name string) string {
	return "/apis/coordination.k8s.io/v1/namespaces/" + c.namespace + "/leases/" + k8s.LeaseName(name)
}

func (c *cluster) lease(t *testing.T, name string) (l coordination.Lease) {
	t.Helper()
	c.Do(t, http.MethodGet, c.path(name), nil, &l)
	return l
}

// plant writes a Lease as another program would.
func (c *cluster) plant(t *testing.T, metadata, spec string) {
	t.Helper()
	c.Create(t, c.namespace, "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {"+metadata+"}, spec: {"+spec+"}}")
}

// A tap notes the methods of the requests that were answered; that of a watch as WATCH.
type tap struct {
	next    http.RoundTripper
	mu      sync.Mutex
	methods []string
}

func tapped(config *rest.Config) (*rest.Config, *tap) {
	tap := &tap{}
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { tap.next = next; return tap })
	return config, tap
}

func (t *tap) RoundTrip(r *http.Request) (*http.Response, error) {
	reply, err := t.next.RoundTrip(r)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil && r.URL.Query().Has("watch") {
		t.methods = append(t.methods, "WATCH")
	} else if err == nil {
		t.methods = append(t.methods, r.Method)
	}
	return reply, err
}

func (t *tap) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.Join(t.methods, " ")
}

func FuzzLeaseName(f *testing.F) {
	for _, name := range []string{"billing", "jobs/daily", "雪", "-", "a..b", "../pods", strings.Repeat("a/", 256)} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		require.Empty(t, validation.IsDNS1123Subdomain(k8s.LeaseName(name)))
		require.NotEqual(t, k8s.LeaseName(name), k8s.LeaseName(name+"/"))
	})
}

func testStored(t *testing.T, c *cluster) {
	client := c.client(t, c.admin(), calm)
	hold := locktest.Lock(t, mutex(t, client, "jobs/daily").Lock)
	token := strconv.FormatUint(hold.Token(), 10)
	l := c.lease(t, "jobs/daily")
	require.Equal(t, token, l.ResourceVersion)
	require.Equal(t, client.Owner().Host+"_"+hold.SessionID(), *l.Spec.HolderIdentity)
	require.EqualValues(t, 3600, *l.Spec.LeaseDurationSeconds)

	require.NoError(t, hold.Publish(within(t), strings.Repeat("x", 60<<10)))
	l = c.lease(t, "jobs/daily")
	require.Contains(t, l.Annotations["lockctl/owner"], `"kind":"mutex"`)
	delete(l.Annotations, "lockctl/owner")
	require.Equal(t, map[string]string{
		"lockctl/name": "jobs/daily", "lockctl/id": hold.SessionID(), "lockctl/ttl": "1h0m0s", "lockctl/token": token,
	}, l.Annotations)

	locktest.Unlock(t, hold)
	require.ErrorIs(t, c.API.Do(within(t), http.MethodGet, c.path("jobs/daily"), nil, nil), kubeapi.ErrNotFound)
}

// testDeleted has a holder renew a Lease that was deleted: the server would create one on an update.
func testDeleted(t *testing.T, c *cluster) {
	m := mutex(t, c.client(t, c.admin(), calm), "x")
	first := locktest.Lock(t, m.Lock)
	c.Do(t, http.MethodDelete, c.path("x"), nil, nil)
	require.ErrorIs(t, first.Publish(within(t), 1), recipes.ErrLost)
	require.Greater(t, locktest.Lock(t, m.Lock).Token(), first.Token())
}

// testOfOthers uses a Lease that another program has made, and changes while it is held.
func testOfOthers(t *testing.T, c *cluster) {
	c.plant(t, "name: x, labels: {team: a}, annotations: {note: b}", "leaseTransitions: 4")
	client := c.client(t, c.admin(), calm)
	hold := locktest.Lock(t, mutex(t, client, "x").Lock)
	c.Do(t, http.MethodPatch, c.path("x"), kubeserver.Object{"metadata": kubeserver.Object{"labels": kubeserver.Object{"more": "c"}}}, nil)
	require.NoError(t, hold.Publish(within(t), 1))
	seen, err := client.Inspect(within(t), "x")
	require.NoError(t, err)
	require.Equal(t, hold.Token(), seen.Entries[0].Token)
	locktest.Unlock(t, hold)
	l := c.lease(t, "x")
	require.Nil(t, l.Spec.HolderIdentity)
	require.EqualValues(t, 5, *l.Spec.LeaseTransitions)
	require.Equal(t, map[string]string{"team": "a", "more": "c"}, l.Labels)
	require.Equal(t, map[string]string{"note": "b"}, l.Annotations)

	// client-go leaves the annotations of the holder before it.
	c.plant(t, "name: z, annotations: {lockctl/id: OLD, lockctl/ttl: 1ns}", "holderIdentity: pod-1, leaseDurationSeconds: 3600")
	_, err = mutex(t, client, "z").TryLock(within(t))
	require.EqualError(t, err, `lock "z" is held by another program: pod-1`)
	seen, err = client.Inspect(within(t), "z")
	require.NoError(t, err)
	require.NoError(t, client.Break(within(t), "z", seen.Entries[0]))
	locktest.Lock(t, mutex(t, client, "z").TryLock)
}

func testForeignLeader(t *testing.T, c *cluster) {
	c.plant(t, "name: x", `holderIdentity: pod-1_8f3a, leaseDurationSeconds: 3600, acquireTime: "2020-01-01T00:00:00.000000Z"`)
	e, err := election.NewOnLeases(c.client(t, c.admin(), calm), "x", nil)
	require.NoError(t, err)
	leader, err := e.Leader(within(t))
	require.NoError(t, err)
	require.Equal(t, "another program@pod-1", leader.Owner.String())
	require.Equal(t, 2020, leader.Since.UTC().Year())
	require.Zero(t, leader.Term)
}

func testCost(t *testing.T, c *cluster) {
	config, sent := tapped(c.admin())
	hold := locktest.Lock(t, mutex(t, c.client(t, config, calm), "x").Lock)
	require.NoError(t, hold.Publish(within(t), 1))
	locktest.Unlock(t, hold)
	require.Equal(t, "POST PUT DELETE", sent.String())
}

// testWatchWakes has a waiter that doesn't poll, and whose first watch was cut.
func testWatchWakes(t *testing.T, c *cluster) {
	hold := locktest.Lock(t, mutex(t, c.client(t, c.admin(), calm), "x").Lock)
	link := newLink(t, c.Addr)
	config, sent := tapped(c.Config(link.Addr(), kubeserver.Admin))
	waiter := locktest.Aside(within(t), mutex(t, c.client(t, config, calm), "x").Lock)
	watches := func(n int) {
		testwait.Eventually(t, "a watch, and the look behind it", func() bool { return strings.Count(sent.String(), "WATCH GET") == n })
	}
	watches(1)
	link.Cut()
	watches(2)
	locktest.Unlock(t, hold)
	require.NoError(t, waiter.Wait(t).Err)
}

// testRenewTime has holders whose clocks are years off.
func testRenewTime(t *testing.T, c *cluster) {
	client := c.client(t, c.admin(), calm)
	c.plant(t, "name: ahead", `holderIdentity: a, leaseDurationSeconds: 1, renewTime: "2100-01-01T00:00:00.000000Z"`)
	locktest.Lock(t, mutex(t, client, "ahead").Lock)

	c.plant(t, "name: dead", `holderIdentity: a, leaseDurationSeconds: 1, renewTime: "2000-01-01T00:00:00.000000Z"`)
	start := time.Now()
	locktest.Lock(t, mutex(t, client, "dead").TryLock)
	require.GreaterOrEqual(t, time.Since(start), time.Second)

	c.plant(t, "name: behind", `holderIdentity: a, leaseDurationSeconds: 3600, renewTime: "2000-01-01T00:00:00.000000Z"`)
	config, sent := tapped(c.admin())
	try := locktest.Aside(t.Context(), mutex(t, c.client(t, config, leasetest.Options{TTL: time.Hour}), "behind").TryLock)
	testwait.Eventually(t, "it to wait", func() bool { return strings.Contains(sent.String(), "WATCH") })
	c.Do(t, http.MethodPatch, c.path("behind"), kubeserver.Object{"spec": kubeserver.Object{"renewTime": "2000-01-01T00:00:01.000000Z"}}, nil)
	require.ErrorIs(t, try.Wait(t).Err, recipes.ErrHeld)
}

// testClientGoSeesRenewals counts as a candidate of client-go does: from when its record last changed.
func testClientGoSeesRenewals(t *testing.T, c *cluster) {
	hold := locktest.Lock(t, mutex(t, c.client(t, c.admin(), calm), "x").Lock)
	link := newLink(t, c.Addr) // whose end closes the connection
	theirs, err := leaseLock(c.Config(link.Addr(), kubeserver.Admin), metav1.ObjectMeta{Namespace: c.namespace, Name: "x"}, "")
	require.NoError(t, err)
	var before string
	var takeover time.Time
	for i := range 20 {
		sent := time.Now()
		require.NoError(t, hold.Publish(within(t), i))
		record, raw, err := theirs.Get(within(t))
		require.NoError(t, err)
		if string(raw) != before {
			before, takeover = string(raw), time.Now().Add(time.Duration(record.LeaseDurationSeconds)*time.Second)
		}
		require.True(t, takeover.After(sent.Add(calm.TTL)), "client-go would take over early")
	}
}

// testDeadConnection has the machine behind a load balancer vanish, while new connections reach another.
func testDeadConnection(t *testing.T, c *cluster) {
	testwait.Keep(t, 4*time.Second, func(ttl time.Duration) bool {
		machine := newLink(t, c.Addr)
		balancer := newLink(t, machine.Addr())
		client := c.client(t, c.Config(balancer.Addr(), kubeserver.Admin), leasetest.Options{TTL: ttl})
		hold := locktest.Lock(t, mutex(t, client, ttl.String()).Lock)
		balancer.Retarget(c.Addr)
		machine.Stall(faultlink.Both)
		defer machine.Resume()
		due := time.Now().Add(ttl)
		testwait.Eventually(t, "a renewal", func() bool { return hold.Deadline().After(due) || hold.Context().Err() != nil })
		return context.Cause(hold.Context()) == nil
	})
}

func testPages(t *testing.T, c *cluster) {
	const leases = 501
	for i := range leases {
		c.plant(t, fmt.Sprint("name: x", i), "holderIdentity: a")
	}
	all, err := c.client(t, c.admin(), calm).Objects(within(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, all, leases)
}
