package recipes_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// These tests run in virtual time, so they can assert exact times.

const shortest, longest = 5 * time.Second, time.Minute

// A ttlLog collects distinct successive TTLs.
type ttlLog struct {
	mu   sync.Mutex
	ttls []time.Duration
}

func (l *ttlLog) add(ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ttls = slices.Compact(append(l.ttls, ttl))
}

func (l *ttlLog) seconds() (all []float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, ttl := range l.ttls {
		all = append(all, ttl.Seconds())
	}
	return all
}

// leaseHolder returns a client, which the caller must close, and its hold of the lock "a".
func leaseHolder(t *testing.T, server *memory.LeaseServer, o *memory.LeaseOptions) (*recipes.LeaseClient, *recipes.Hold) {
	t.Helper()
	c, err := memory.OpenLeases(server, o)
	require.NoError(t, err)
	return c, lockLease(t, c)
}

func lockLease(t *testing.T, c *recipes.LeaseClient) *recipes.Hold {
	t.Helper()
	m, err := c.Mutex("a", nil)
	require.NoError(t, err)
	hold, err := m.Lock(t.Context())
	require.NoError(t, err)
	return hold
}

type inspector interface {
	Inspect(ctx context.Context, name string) (recipes.Object, error)
}

func shownTTL(t *testing.T, c inspector, name string) time.Duration {
	t.Helper()
	synctest.Wait()
	o, err := c.Inspect(t.Context(), name)
	require.NoError(t, err)
	require.Len(t, o.Entries, 1)
	return o.Entries[0].TTL
}

func stall(link *memory.Link, d time.Duration) {
	link.StallBoth()
	time.Sleep(d)
	link.Resume()
}

func TestAdaptiveTTLSurvivesGrowingStallsAndShrinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server memory.LeaseServer
		var targets ttlLog
		link, o := &memory.Link{}, recipes.LeaseOptions{TTL: shortest, MaxTTL: longest}
		o.Client.Trace = &recipes.Trace{TTLChanged: func(i recipes.TTLInfo) { targets.add(i.Target) }}
		c, hold := leaseHolder(t, &server, &memory.LeaseOptions{Link: link, Lease: o})
		defer func() { require.NoError(t, c.Close()) }()
		require.NoError(t, hold.Publish(t.Context(), "kept"))
		time.Sleep(time.Hour)
		require.Equal(t, []float64{5}, targets.seconds(), "the targets in a calm period")
		require.Equal(t, shortest, shownTTL(t, c, "a"))

		for d := time.Second; d < 30*time.Second; d = d * 3 / 2 {
			stall(link, d)
			time.Sleep(10 * time.Second)
		}
		require.NoError(t, hold.Context().Err())
		require.Equal(t, longest, c.TTL())
		require.Equal(t, longest, shownTTL(t, c, "a"))

		grown := len(targets.seconds())
		for end, last := time.Now().Add(10*time.Minute), hold.Deadline(); time.Now().Before(end); time.Sleep(time.Second) {
			require.False(t, hold.Deadline().Before(last), "the deadline moved back")
			last = hold.Deadline()
		}
		require.Equal(t, []float64{40, 30, 20, 15, 10, 5}, targets.seconds()[grown:])
		require.Equal(t, shortest, shownTTL(t, c, "a"))
		object, err := c.Inspect(t.Context(), "a")
		require.NoError(t, err)
		require.JSONEq(t, `"kept"`, string(object.Entries[0].Published))

		link.StallBoth()
		defer link.Resume()
		crashed := time.Now()
		next, _ := leaseHolder(t, &server, nil)
		defer func() { require.NoError(t, next.Close()) }()
		require.LessOrEqual(t, time.Since(crashed), shortest+10*time.Millisecond)
		require.Error(t, hold.Context().Err())
	})
}

func TestLossRaisesTheNextHoldsTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		c, hold := leaseHolder(t, &memory.LeaseServer{}, &memory.LeaseOptions{Link: link, Lease: recipes.LeaseOptions{TTL: shortest, MaxTTL: longest}})
		defer func() { require.NoError(t, c.Close()) }()
		stall(link, 10*time.Second)
		locktest.RequireLost(t, context.Cause(hold.Context()), recipes.LostExpired)
		hold = lockLease(t, c)
		stall(link, 10*time.Second)
		require.NoError(t, hold.Context().Err())
	})
}

// A replacingLeaser grants every request. Like DynamoDB, it replaces the TTL with each one.
type replacingLeaser struct {
	driver.Leaser
	variable bool
	ttls     ttlLog

	mu     sync.Mutex
	expiry time.Time
	lose   bool // the replies to renewals are lost
}

func (l *replacingLeaser) Engine() string                              { return "replacing" }
func (l *replacingLeaser) Close() error                                { return nil }
func (l *replacingLeaser) VariableTTL() bool                           { return l.variable }
func (l *replacingLeaser) Release(context.Context, driver.Lease) error { return nil }

func (l *replacingLeaser) Acquire(ctx context.Context, lease driver.Lease, ttl time.Duration) (driver.Lease, error) {
	lease.Token = 1
	return lease, l.Renew(ctx, lease, ttl)
}

func (l *replacingLeaser) Renew(_ context.Context, _ driver.Lease, ttl time.Duration) error {
	l.ttls.add(ttl)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expiry = time.Now().Add(ttl)
	if l.lose {
		return context.DeadlineExceeded
	}
	return nil
}

func TestShrinkingRenewalKeepsTheDeadlineFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leaser := &replacingLeaser{variable: true}
		c, err := recipes.NewLeaseClient(leaser, &recipes.LeaseOptions{TTL: shortest, MaxTTL: longest})
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close()) }()
		c.SetTargetTTL(longest)
		hold := lockLease(t, c)
		c.SetTargetTTL(0)
		leaser.mu.Lock()
		leaser.lose = true
		leaser.mu.Unlock()
		for ; hold.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
			leaser.mu.Lock()
			left := leaser.expiry.Sub(hold.Deadline())
			leaser.mu.Unlock()
			require.GreaterOrEqual(t, left, longest/8, "the time from the deadline to the expiry")
		}
		require.Equal(t, []float64{60, 45}, leaser.ttls.seconds()[:2])
	})
}

func TestLeaseKeepsItsTTLWithoutTheDriversPromise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leaser := &replacingLeaser{}
		c, err := recipes.NewLeaseClient(leaser, &recipes.LeaseOptions{TTL: shortest, MaxTTL: longest})
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close()) }()
		hold := lockLease(t, c)
		c.SetTargetTTL(longest)
		time.Sleep(time.Minute)
		require.NoError(t, hold.Publish(t.Context(), 1))
		require.Equal(t, []float64{5}, leaser.ttls.seconds())
		require.NoError(t, hold.Unlock(t.Context()))
		lockLease(t, c)
		time.Sleep(time.Hour)
		require.Equal(t, []float64{5, 60}, leaser.ttls.seconds())
	})
}

func TestSessionRotatesOnlyWhenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var opened, closed ttlLog
		link, o := &memory.Link{}, recipes.ClientOptions{Trace: &recipes.Trace{
			SessionOpened: func(s recipes.SessionInfo) { opened.add(s.TTL) },
			SessionEnded: func(s recipes.SessionInfo) {
				if s.Err == nil {
					closed.add(s.TTL)
				}
			},
			Requested: func(context.Context, recipes.RequestInfo) {},
		}}
		c := open(t, memory.NewServer(), &memory.Options{TTL: shortest, MaxTTL: longest, Link: link, Client: o})
		defer c.Close()
		a := lock(t, c, "a")
		stall(link, 3*time.Second)
		b := lock(t, c, "b")
		require.Equal(t, a.SessionID(), b.SessionID())
		require.Equal(t, shortest, shownTTL(t, c, "b"))
		locktest.Unlock(t, a)
		locktest.Unlock(t, b)

		a = lock(t, c, "a")
		require.NotEqual(t, b.SessionID(), a.SessionID())
		require.Equal(t, 15*time.Second, shownTTL(t, c, "a"))
		stall(link, 7*time.Second)
		time.Sleep(time.Hour)
		require.NoError(t, a.Context().Err())
		require.Equal(t, []float64{5}, closed.seconds())
		locktest.Unlock(t, a)
		lock(t, c, "a")
		require.Equal(t, []float64{5, 15, 5}, opened.seconds())
	})
}

func TestRotationSparesAReleaseRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		holder, c := open(t, server, nil), open(t, server, &memory.Options{TTL: shortest, MaxTTL: longest})
		defer holder.Close()
		defer c.Close()
		hold := lock(t, holder, "a")
		asked := make(chan error, 1)
		go func() { asked <- c.Ask(t.Context(), "a", "please") }()
		<-hold.Asked()
		c.SetTargetTTL(longest)
		require.NoError(t, c.Connect(t.Context()))
		time.Sleep(time.Minute)
		locktest.Unlock(t, hold)
		require.NoError(t, <-asked)
	})
}

func TestFixedTTLDoesNotAdapt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link, o := &memory.Link{}, recipes.LeaseOptions{TTL: shortest, MaxTTL: shortest}
		o.Client.Trace = &recipes.Trace{TTLChanged: func(recipes.TTLInfo) { t.Error("TTLChanged was called") }}
		c, hold := leaseHolder(t, &memory.LeaseServer{}, &memory.LeaseOptions{Link: link, Lease: o})
		defer func() { require.NoError(t, c.Close()) }()
		c.SetTargetTTL(longest)
		stall(link, 3*time.Second)
		time.Sleep(shortest)
		require.Less(t, time.Until(hold.Deadline()), shortest)
		require.Zero(t, shownTTL(t, c, "a"))
	})
}

func TestInvalidMaxTTL(t *testing.T) {
	for _, o := range []recipes.LeaseOptions{{MaxTTL: -1}, {MaxTTL: 10 * time.Second}, {TTL: longest, MaxTTL: shortest}, {MaxTTL: 1000 * time.Hour}} {
		_, err := memory.OpenLeases(&memory.LeaseServer{}, &memory.LeaseOptions{Lease: o})
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, "MaxTTL")
		_, err = memory.Open(memory.NewServer(), &memory.Options{TTL: o.TTL, MaxTTL: o.MaxTTL})
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
}
