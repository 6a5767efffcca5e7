package etcd_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// TestConformanceProxy spreads the clients over two proxies, so that each one's cache misses the other's writes.
func TestConformanceProxy(t *testing.T) {
	t.Parallel()
	recipetest.RunSome(t, recipetest.Limits{}, func(t testing.TB) recipetest.Server {
		h := startHarness(t).(*harness)
		for range 2 {
			addr, _ := etcdtest.StartProxy(t, h.members[0].Addr())
			h.proxies = append(h.proxies, addr)
		}
		return h
	}, soak.Or([]string{"Exclusion", "Watch", "Register", "Follow"}, slices.DeleteFunc(slices.Clone(clusterTests), isCostTest))...)
}

func isCostTest(name string) bool { return strings.HasPrefix(name, "Cost") }

// TestProxyRenewsOnRequest uses a TTL with which the proxy's own schedule would answer no renewal in time.
func TestProxyRenewsOnRequest(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	addr, _ := etcdtest.StartProxy(t, server.Addr())
	session := connectStore(t, etcd.NewStore(server.ClientAt(t, addr), "/test", time.Hour, quiet.Timeout))
	for range 3 {
		require.NoError(t, session.Renew(testwait.Context(t)))
	}
	require.GreaterOrEqual(t, server.Calls()["LeaseTimeToLive"], 2, "the renewals must be confirmed")
}

func TestEarlierRenewalIsNotConfirmed(t *testing.T) {
	t.Parallel()
	client, ctx := etcdtest.Start(t).Client(t), testwait.Context(t)
	store, start := etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout), time.Now()
	lease, err := client.Grant(ctx, 600)
	require.NoError(t, err)
	eventually(t, "the grant to become too old", func() bool { return etcd.ConfirmRenewal(ctx, store, lease.ID, time.Now()) != nil })
	require.NoError(t, etcd.ConfirmRenewal(ctx, store, lease.ID, start.Add(-time.Minute)))
	_, err = client.Revoke(ctx, lease.ID)
	require.NoError(t, err)
	require.Error(t, etcd.ConfirmRenewal(ctx, store, lease.ID, start.Add(-time.Minute)))
}

func TestIdleWatchThroughProxy(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := etcdtest.Start(t)
	addr, _ := etcdtest.StartProxy(t, server.Addr())
	ctx, cancel := context.WithCancel(testwait.Context(t))
	defer cancel()
	stop := time.AfterFunc(7*time.Second, server.Stop) // after the timeout of an unanswered watch
	for change, err := range dial(t, "etcd://"+addr, nil).Watch(ctx, recipes.Filter{}) {
		require.NoError(t, err)
		if change.Kind == recipes.WatchLost {
			require.False(t, stop.Stop(), "the watch has reported an outage too early: %v", change.Err)
			return
		}
	}
	t.Fatal("the watch has not reported the outage behind the proxy")
}

// TestFollowersShareProxyWatch checks the position of a follower that the proxy has added to another one's watch.
func TestFollowersShareProxyWatch(t *testing.T) {
	t.Parallel()
	addr, _ := etcdtest.StartProxy(t, etcdtest.Start(t).Addr())
	c := dial(t, "etcd://"+addr, nil)
	recipetest.Follow(t, c, recipes.Position{})
	for event, err := range c.Follow(testwait.Context(t), recipes.Position{}) {
		require.NoError(t, err)
		if event.Type == recipes.EventReached {
			require.Greater(t, len(event.Position.Service), 1, "the cluster's ID")
			return
		}
	}
	t.Fatal("the follower has reached no position")
}

func TestDoctorRecognizesProxy(t *testing.T) {
	t.Parallel()
	addr, _ := etcdtest.StartProxy(t, etcdtest.Start(t).Addr())
	findings := diagnose(t, "etcd://"+addr+"?ttl=7s")
	require.Contains(t, findings, "leads to a gRPC proxy")
	require.Contains(t, findings, "raise the TTL to at least 8s")
}

func TestPasswordThroughProxyIsRefused(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := etcdtest.Start(t)
	addr, _ := etcdtest.StartProxy(t, server.Addr())
	dial(t, "etcd://"+addr, teamOptions()) // the password has no effect yet
	enableAuth(t, server.Client(t))
	_, err := etcd.DialPatiently(testwait.Context(t), "etcd://"+addr, teamOptions())
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "does not support password authentication")
}
