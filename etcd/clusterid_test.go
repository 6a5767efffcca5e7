package etcd_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// startTwins starts two unrelated servers with the same cluster and member ID, as default settings give.
func startTwins(t *testing.T) (a, b *etcdtest.Server) {
	t.Helper()
	peer := unusedAddr(t)
	start := func() (*etcdtest.Server, uint64) {
		o := etcdtest.Options()
		o.Name, o.Members, o.ListenPeer = "default", map[string]string{"default": peer}, unusedAddr(t)
		server := etcdtest.StartWith(t, o)
		resp, err := server.Client(t).Get(testwait.Context(t), "x")
		require.NoError(t, err)
		return server, resp.Header.ClusterId
	}
	a, first := start()
	b, second := start()
	require.Equal(t, first, second)
	return a, b
}

func requireMixed(t *testing.T, url string, o *etcd.Options) {
	t.Helper()
	o.Client.ConnectTimeout = quiet.Timeout
	_, err := etcd.Dial(testwait.Context(t), url, o)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "different clusters")
}

func TestDialRefusesTwoClusters(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	a, b := startTwins(t)
	url := "etcd://" + a.Addr() + "," + b.Addr()
	report := checkup.New(checkup.Options{})
	require.NoError(t, etcd.Diagnose(testwait.Context(t), url, report))
	critical := false
	for _, f := range report.Findings() {
		critical = critical || f.ID == checkup.MixedClusters && f.Severity == checkup.Critical
	}
	require.True(t, critical, "doctor must fail")
	requireMixed(t, url, &etcd.Options{})
	requireMixed(t, "etcd://"+a.Addr()+","+etcdtest.Start(t).Addr(), &etcd.Options{})
	unlock(t, lock(t, dial(t, "etcd://"+a.Addr()+","+newLink(t, a.Addr()).Addr(), nil), "two addresses of one server"))
}

func TestReadOnlyUserComparesClusters(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	a, b := startTwins(t)
	for _, server := range []*etcdtest.Server{a, b} {
		enableAuth(t, server.Client(t))
		_, err := rootClient(t, server).RoleGrantPermission(testwait.Context(t), "team", "/team/", clientv3.GetPrefixRangeEnd("/team/"),
			clientv3.PermissionType(clientv3.PermRead))
		require.NoError(t, err)
	}
	dial(t, "etcd://"+a.Addr()+","+newLink(t, a.Addr()).Addr(), teamOptions())
	requireMixed(t, "etcd://"+a.Addr()+","+b.Addr(), teamOptions())
}

// TestLateServerIsComparedBeforeUse moves a client to an address that was silent during Dial, or that has changed since.
func TestLateServerIsComparedBeforeUse(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	for _, name := range []string{"member", "foreign", "reused"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			home, other := startTwins(t)
			first, second := newLink(t, home.Addr()), newLink(t, home.Addr())
			if name != "reused" {
				second.Stall(faultlink.Both)
			}
			c := dial(t, "etcd://"+first.Addr()+","+second.Addr(), &etcd.Options{TTL: quiet.TTL})
			if name != "member" {
				second.Retarget(other.Addr())
			}
			first.Refuse()
			second.Cut()
			second.Resume()
			if name != "member" {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if name == "foreign" {
					_, err := c.Objects(ctx, recipes.Filter{})
					require.Error(t, err)
				}
				_, err := mutex(t, c, "job").Lock(ctx)
				require.Error(t, err)
				require.Empty(t, keys(t, other, "/"))
				first.Resume()
			}
			hold := lock(t, c, "job")
			require.NotEmpty(t, keys(t, home, "/"))
			unlock(t, hold)
		})
	}
}
