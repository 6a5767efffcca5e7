package delivery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

const (
	// leaseTTL is the TTL of the subject and the isolated client. It is short because a late acquire can block
	// a lock until the lease expires. The other clients never lose a lease, however busy the machine is.
	leaseTTL = 2 * time.Second
	// leasePoll keeps handoffs fast on stores that do not notify waiters.
	leasePoll = 400 * time.Millisecond
	// leaseRuns replaces concurrentRuns, because many runs wait for a TTL.
	leaseRuns = 24
)

// leaseScenarios are the scenarios for lease stores.
var leaseScenarios = []scenario{
	{
		name:   "lock and release",
		script: "S lock; A trylock; S unlock; A lock; S trylock; A unlock; S lock; A trylock; S unlock",
		grants: "S A S",
		ttl:    leaseTTL,
	},
	{
		name:   "wait",
		script: "A lock; S lock; A unlock; A trylock; S unlock; A lock; A unlock",
		grants: "A S A",
		ttl:    leaseTTL,
	},
	{
		name:   "cancel a wait",
		script: "A lock; S lock; S unlock; A unlock; A lock; A unlock",
		grants: "A A",
		ttl:    leaseTTL,
	},
	{
		// Publishing renews the lease. If that renewal arrives again a TTL later, A must not conclude
		// that the lease has not changed since its first attempt.
		name:   "renew",
		script: "S lock; S publish; A trylock; S outlast; A trylock; S unlock",
		grants: "S",
		ttl:    leaseTTL,
	},
	{
		// With the default TTL, no periodic renewal repairs a wrong value before A reads it.
		name:   "publish",
		script: "S lock; S publish; A read S; S publish; A read S",
		grants: "S",
	},
	{
		name:   "take over",
		script: "X lock; X disconnect; S trylock; X outlast; S trylock; A trylock; S unlock; A lock; A unlock",
		grants: "X S A",
		ttl:    leaseTTL,
	},
	{
		name:   "break",
		script: "A lock; S break A; B lock; A publish; A trylock; B unlock",
		grants: "A B",
	},
	{
		name:   "broken while holding",
		script: "S lock; A break S; A trylock; A unlock; A exit; S publish; S unlock",
		grants: "S A",
		ttl:    leaseTTL,
	},
}

// Lease converts the options to the form that lease drivers accept.
func (o Options) Lease() recipes.LeaseOptions {
	return recipes.LeaseOptions{TTL: o.TTL, MaxTTL: o.MaxTTL, Poll: leasePoll, Client: o.Client}
}

// RunLeases tests a lease store. open creates a client, which the suite closes.
func RunLeases(t *testing.T, open func(t testing.TB, o Options) leasetest.Client) {
	runLeases(t, false, open)
}

// SimulateLeases is like RunLeases, but runs in simulated time. Each Options.Namespace needs an in-process store of its own.
func SimulateLeases(t *testing.T, open func(t testing.TB, o Options) leasetest.Client) {
	runLeases(t, true, open)
}

// leasedDetachedScenarios returns the scenarios for detached holds that the store's clients support.
func leasedDetachedScenarios(t *testing.T, open func(t testing.TB, o Options) leasetest.Client) []scenario {
	c := open(t, Options{Namespace: "probe", TTL: testwait.Timeout})
	defer func() { require.NoError(t, c.Close()) }()
	if _, err := c.(detachtest.Client).FindDetached(t.Context(), "probe", "probe"); errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	if _, ok := c.(attacher); !ok {
		return detachedScenarios(leaseTTL, leaseTTL)
	}
	return slices.Concat(detachedScenarios(leaseTTL, leaseTTL), attachedScenarios(leaseTTL, leaseTTL))
}

func runLeases(t *testing.T, simulated bool, open func(t testing.TB, o Options) leasetest.Client) {
	if !simulated {
		tier.Long(t)
	}
	all := slices.Concat(leaseScenarios, adaptiveScenarios, leasedDetachedScenarios(t, open))
	for i := range all {
		all[i].writesPerStep = soak.Or(2, 6)
	}
	runAll(t, all, target{
		ttl:       testwait.Timeout,
		runs:      leaseRuns,
		simulated: simulated,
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
	return c.BreakNow(ctx, c.name, entry)
}

// blocked infers a wait from another owner's lease, because lease stores do not list waiters.
func (c *leaseClient) blocked(o recipes.Object, label string) bool {
	return slices.ContainsFunc(o.Entries, func(e recipes.Entry) bool { return e.Owner.Label != label })
}

// A publication is a number that a hold has published and the store has confirmed.
type publication struct {
	claim *claim
	n     int
}

// publish publishes the next number, which renews the lease. That must fail after a confirmed break.
func (a *actor) publish() {
	c := a.claim()
	if c == nil {
		return
	}
	next := &publication{c, 1}
	if last := a.published.Load(); last != nil {
		next.n = last.n + 1
	}
	broken := c.token != 0 && c.token == a.brokenToken.Load()
	err := c.Held.(leasetest.Hold).Publish(a.run.ctx, next.n)
	if err == nil {
		a.published.Store(next)
		if broken {
			err = errors.New("a broken lease was renewed")
		}
	}
	a.report("publish", err)
}

// read checks that the holder's lease shows a value at least as new as its last confirmed publication.
func (a *actor) read(holder string) {
	want := a.run.actors[holder].published.Load()
	if want == nil {
		return
	}
	object, err := a.client.inspect(a.run.ctx)
	for _, e := range object.Entries {
		n, _ := strconv.Atoi(string(e.Published)) // 0 if nothing is published
		if e.ID == want.claim.Held.(leasetest.Hold).SessionID() && e.Token == want.claim.token && n < want.n {
			err = fmt.Errorf("the lease shows %q after %s published %d", e.Published, holder, want.n)
		}
	}
	a.report("read", err)
}

// outlast sleeps for the actor's TTL, after which a lease that was not renewed has expired.
func (a *actor) outlast() { retry.Sleep(a.run.ctx, a.run.ttl(a.name)) }
