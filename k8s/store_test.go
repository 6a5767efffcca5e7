package k8s_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	coordination "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

var testContext = testwait.Context

// noTimers configures a client that neither renews nor polls during a test.
var noTimers = leasetest.Options{TTL: time.Hour, Poll: time.Hour}

func (c *cluster) admin() *rest.Config { return c.Config(c.Addr, kubeserver.AdminToken) }

func (c *cluster) client(t *testing.T, config *rest.Config, o leasetest.Options) *recipes.LeaseClient {
	t.Helper()
	o.TTL = quiet.DialTTL(t, "", o.TTL)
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

func lock(t *testing.T, client *recipes.LeaseClient, name string) *recipes.Hold {
	t.Helper()
	return locktest.Lock(t, mutex(t, client, name).Lock)
}

func (c *cluster) path(name string) string {
	return "/apis/coordination.k8s.io/v1/namespaces/" + c.namespace + "/leases/" + k8s.LeaseName(name)
}

func (c *cluster) lease(t *testing.T, name string) (l coordination.Lease) {
	t.Helper()
	c.Do(t, http.MethodGet, c.path(name), nil, &l)
	return l
}

// createLease writes a Lease as another program would.
func (c *cluster) createLease(t *testing.T, metadata, spec string) {
	t.Helper()
	c.Create(t, c.namespace, "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {"+metadata+"}, spec: {"+spec+"}}")
}

// A requestLog records the methods of completed requests, with WATCH for a watch.
type requestLog struct {
	next    http.RoundTripper
	mu      sync.Mutex
	methods []string
}

func logRequests(config *rest.Config) (*rest.Config, *requestLog) {
	log := &requestLog{}
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { log.next = next; return log })
	return config, log
}

func (l *requestLog) RoundTrip(r *http.Request) (*http.Response, error) {
	reply, err := l.next.RoundTrip(r)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil && r.URL.Query().Has("watch") {
		l.methods = append(l.methods, "WATCH")
	} else if err == nil {
		l.methods = append(l.methods, r.Method)
	}
	return reply, err
}

func (l *requestLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.methods, " ")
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

func testStoredFields(t *testing.T, c *cluster) {
	client := c.client(t, c.admin(), noTimers)
	hold := lock(t, client, "jobs/daily")
	token := strconv.FormatUint(hold.Token(), 10)
	l := c.lease(t, "jobs/daily")
	require.Equal(t, token, l.ResourceVersion)
	require.Equal(t, client.Owner().Host+"_"+hold.SessionID(), *l.Spec.HolderIdentity)
	require.EqualValues(t, 3600, *l.Spec.LeaseDurationSeconds)

	require.NoError(t, hold.Publish(testContext(t), strings.Repeat("x", 60<<10)))
	l = c.lease(t, "jobs/daily")
	require.Contains(t, l.Annotations["lockctl/owner"], `"kind":"mutex"`)
	delete(l.Annotations, "lockctl/owner")
	require.Equal(t, map[string]string{
		"lockctl/name": "jobs/daily", "lockctl/id": hold.SessionID(), "lockctl/ttl": "1h0m0s", "lockctl/token": token,
	}, l.Annotations)

	locktest.Unlock(t, hold)
	require.ErrorIs(t, c.API.Do(testContext(t), http.MethodGet, c.path("jobs/daily"), nil, nil), kubeapi.ErrNotFound)
}

// testDeletedLeaseLosesHold renews a deleted Lease, which an update without a UID would recreate.
func testDeletedLeaseLosesHold(t *testing.T, c *cluster) {
	m := mutex(t, c.client(t, c.admin(), noTimers), "x")
	first := locktest.Lock(t, m.Lock)
	c.Do(t, http.MethodDelete, c.path("x"), nil, nil)
	require.ErrorIs(t, first.Publish(testContext(t), 1), recipes.ErrLost)
	require.Greater(t, locktest.Lock(t, m.Lock).Token(), first.Token())
}

// testForeignFieldsArePreserved locks a Lease that another program created, and edits it while it is held.
func testForeignFieldsArePreserved(t *testing.T, c *cluster) {
	c.createLease(t, "name: x, labels: {team: a}, annotations: {note: b}", "leaseTransitions: 4")
	client := c.client(t, c.admin(), noTimers)
	hold := lock(t, client, "x")
	c.Do(t, http.MethodPatch, c.path("x"), kubeserver.Object{"metadata": kubeserver.Object{"labels": kubeserver.Object{"more": "c"}}}, nil)
	require.NoError(t, hold.Publish(testContext(t), 1))
	seen, err := client.Inspect(testContext(t), "x")
	require.NoError(t, err)
	require.Equal(t, hold.Token(), seen.Entries[0].Token)
	locktest.Unlock(t, hold)
	l := c.lease(t, "x")
	require.Nil(t, l.Spec.HolderIdentity)
	require.EqualValues(t, 5, *l.Spec.LeaseTransitions)
	require.Equal(t, map[string]string{"team": "a", "more": "c"}, l.Labels)
	require.Equal(t, map[string]string{"note": "b"}, l.Annotations)

	// client-go leaves the previous holder's annotations in place.
	c.createLease(t, "name: z, annotations: {lockctl/id: OLD, lockctl/ttl: 1ns}", "holderIdentity: pod-1, leaseDurationSeconds: 3600")
	_, err = mutex(t, client, "z").TryLock(testContext(t))
	require.EqualError(t, err, `lock "z" is held by another program: pod-1`)
	seen, err = client.Inspect(testContext(t), "z")
	require.NoError(t, err)
	require.NoError(t, client.BreakNow(testContext(t), "z", seen.Entries[0]))
	locktest.Lock(t, mutex(t, client, "z").TryLock)
}

func testForeignLeaderIsReported(t *testing.T, c *cluster) {
	c.createLease(t, "name: x", `holderIdentity: pod-1_8f3a, leaseDurationSeconds: 3600, acquireTime: "2020-01-01T00:00:00.000000Z"`)
	e, err := election.NewOnLeases(c.client(t, c.admin(), noTimers), "x", nil)
	require.NoError(t, err)
	leader, err := e.Leader(testContext(t))
	require.NoError(t, err)
	require.Equal(t, "another program@pod-1", leader.Owner.String())
	require.Equal(t, 2020, leader.Since.UTC().Year())
	require.Zero(t, leader.Term)
}

func testRequestCounts(t *testing.T, c *cluster) {
	config, sent := logRequests(c.admin())
	hold := lock(t, c.client(t, config, noTimers), "x")
	require.NoError(t, hold.Publish(testContext(t), 1))
	locktest.Unlock(t, hold)
	require.Equal(t, "POST PUT DELETE", sent.String())
}

// testWatchWakesWaiter uses a waiter that does not poll, and cuts its first watch.
func testWatchWakesWaiter(t *testing.T, c *cluster) {
	hold := lock(t, c.client(t, c.admin(), noTimers), "x")
	link := newLink(t, c.Addr)
	config, sent := logRequests(c.Config(link.Addr(), kubeserver.AdminToken))
	waiter := locktest.Async(testContext(t), mutex(t, c.client(t, config, noTimers), "x").Lock)
	watches := func(n int) {
		testwait.Eventually(t, "a watch, and the read that follows it", func() bool { return strings.Count(sent.String(), "WATCH GET") == n })
	}
	watches(1)
	link.Cut()
	watches(2)
	locktest.Unlock(t, hold)
	require.NoError(t, waiter.Wait(t).Err)
}

// testExpiryIgnoresHolderClock uses holders whose clocks are off by years.
func testExpiryIgnoresHolderClock(t *testing.T, c *cluster) {
	tier.RealTime(t)
	client := c.client(t, c.admin(), noTimers)
	c.createLease(t, "name: ahead", `holderIdentity: a, leaseDurationSeconds: 1, renewTime: "2100-01-01T00:00:00.000000Z"`)
	lock(t, client, "ahead")

	c.createLease(t, "name: dead", `holderIdentity: a, leaseDurationSeconds: 1, renewTime: "2000-01-01T00:00:00.000000Z"`)
	start := time.Now()
	locktest.Lock(t, mutex(t, client, "dead").TryLock)
	require.GreaterOrEqual(t, time.Since(start), time.Second)

	c.createLease(t, "name: behind", `holderIdentity: a, leaseDurationSeconds: 3600, renewTime: "2000-01-01T00:00:00.000000Z"`)
	config, sent := logRequests(c.admin())
	try := locktest.Async(t.Context(), mutex(t, c.client(t, config, leasetest.Options{TTL: time.Hour}), "behind").TryLock)
	testwait.Eventually(t, "TryLock to start waiting", func() bool { return strings.Contains(sent.String(), "WATCH") })
	c.Do(t, http.MethodPatch, c.path("behind"), kubeserver.Object{"spec": kubeserver.Object{"renewTime": "2000-01-01T00:00:01.000000Z"}}, nil)
	require.ErrorIs(t, try.Wait(t).Err, recipes.ErrHeld)
}

// testClientGoSeesRenewals measures expiry as a client-go candidate does: from the last change of its record.
func testClientGoSeesRenewals(t *testing.T, c *cluster) {
	hold := lock(t, c.client(t, c.admin(), noTimers), "x")
	link := newLink(t, c.Addr) // closing the link closes the connection
	theirs, err := leaseLock(c.Config(link.Addr(), kubeserver.AdminToken), metav1.ObjectMeta{Namespace: c.namespace, Name: "x"}, "")
	require.NoError(t, err)
	var before string
	var takeover time.Time
	for i := range 20 {
		sent := time.Now()
		require.NoError(t, hold.Publish(testContext(t), i))
		record, raw, err := theirs.Get(testContext(t))
		require.NoError(t, err)
		if string(raw) != before {
			before, takeover = string(raw), time.Now().Add(time.Duration(record.LeaseDurationSeconds)*time.Second)
		}
		require.True(t, takeover.After(sent.Add(noTimers.TTL)), "client-go would take over early")
	}
}

// testDeadConnectionIsReplaced stalls the server behind a load balancer, while new connections reach another.
func testDeadConnectionIsReplaced(t *testing.T, c *cluster) {
	tier.RealTime(t)
	const ttl = 12 * time.Second // leaves about 4 s after the first renewal has timed out
	machine := newLink(t, c.Addr)
	balancer := newLink(t, machine.Addr())
	client := c.client(t, c.Config(balancer.Addr(), kubeserver.AdminToken), leasetest.Options{TTL: ttl})
	hold := lock(t, client, "held")
	balancer.Retarget(c.Addr)
	machine.Stall(faultlink.Both)
	defer machine.Resume()
	due := time.Now().Add(ttl)
	testwait.Eventually(t, "a renewal", func() bool { return hold.Deadline().After(due) || hold.Context().Err() != nil })
	require.NoError(t, context.Cause(hold.Context()))
}

// testWaiterReplacesDeadConnection is like testDeadConnectionIsReplaced, for a client that has nothing to renew.
func testWaiterReplacesDeadConnection(t *testing.T, c *cluster) {
	tier.RealTime(t)
	machine := newLink(t, c.Addr)
	balancer := newLink(t, machine.Addr())
	var dials, failed atomic.Int64
	config := intercept(c.Config(balancer.Addr(), kubeserver.AdminToken), func(next http.RoundTripper, r *http.Request) (*http.Response, error) {
		response, err := next.RoundTrip(r)
		if err != nil && dials.Load() == 0 {
			failed.Add(1)
		}
		return response, err
	})
	config.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		dials.Add(1)
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	client := c.client(t, config, leasetest.Options{TTL: 4 * time.Second})
	locktest.Unlock(t, lock(t, client, "before"))
	dials.Store(0) // count failures from here until the next connection
	balancer.Retarget(c.Addr)
	machine.Stall(faultlink.Both)
	defer machine.Resume()
	lock(t, client, "after")
	// client-go's health check would replace the connection after 45 s, by which time dozens of requests have timed out.
	require.Positive(t, failed.Load())
	require.LessOrEqual(t, failed.Load(), int64(10), "requests that failed on the dead connection")
}

// testShortDeadlinesKeepConnection checks that callers who give up do not close the connection that renewals use.
func testShortDeadlinesKeepConnection(t *testing.T, c *cluster) {
	link := newLink(t, c.Addr)
	config := c.Config(link.Addr(), kubeserver.AdminToken)
	var dials atomic.Int32
	config.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		dials.Add(1)
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	client := c.client(t, config, noTimers)
	hold := lock(t, client, "held")
	before := dials.Load()
	for name, call := range map[string]func(context.Context) error{
		"Lock":    func(ctx context.Context) error { _, err := mutex(t, client, "other").Lock(ctx); return err },
		"Publish": func(ctx context.Context) error { return hold.Publish(ctx, "too late") },
	} {
		link.Stall(faultlink.Replies)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		err := call(ctx)
		cancel()
		link.Resume()
		require.Error(t, err, name)
		require.NoError(t, hold.Publish(testContext(t), "renewed"))
		require.Equal(t, before, dials.Load(), name)
	}
}

func testListReadsAllPages(t *testing.T, c *cluster) {
	const leases = 501
	for i := range leases {
		c.createLease(t, fmt.Sprint("name: x", i), "holderIdentity: a")
	}
	all, err := c.client(t, c.admin(), noTimers).Objects(testContext(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, all, leases)
}

// testLateCreationDoesNotReviveHold repeats the creation of a Lease after an operator has deleted it. The hold stays
// broken, whereas an edit of the Lease, which also changes its resourceVersion, does not break it.
func testLateCreationDoesNotReviveHold(t *testing.T, c *cluster) {
	client := c.client(t, c.admin(), noTimers)
	broken := lock(t, client, "broken")
	created := c.lease(t, "broken")
	created.UID, created.ResourceVersion, created.ManagedFields = "", "", nil
	c.Do(t, http.MethodDelete, c.path("broken"), nil, nil)
	c.Do(t, http.MethodPost, path.Dir(c.path("broken")), created, nil)
	require.ErrorIs(t, broken.Publish(testContext(t), "renewed"), recipes.ErrLost)

	edited := lock(t, client, "edited")
	l := c.lease(t, "edited")
	l.Labels["team"] = "payments"
	c.Do(t, http.MethodPut, c.path("edited"), l, nil)
	require.NoError(t, edited.Publish(testContext(t), "renewed"))
	locktest.Unlock(t, edited)
}
