package zk

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

func requireMixed(t *testing.T, addrs ...string) {
	t.Helper()
	_, err := Dial(testCtx(t), "zk://"+strings.Join(addrs, ","), withLongTimeouts(nil))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "different clusters")
}

func TestTwoStandaloneServers(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	home, other := zkserver.Start(t, 1), zkserver.Start(t, 1)
	link := func(s *zkserver.Server) *faultlink.Link {
		l, err := faultlink.New(s.Addrs()[0])
		require.NoError(t, err)
		t.Cleanup(l.Close)
		return l
	}
	for _, s := range []*zkserver.Server{home, other} { // a server's first session is slow
		lock(t, dial(t, "zk://"+s.Addrs()[0]+","+link(s).Addr()+"/alias", nil), "job")
	}
	requireMixed(t, home.Addrs()[0], other.Addrs()[0])

	// The second server is down during Dial, and then the first.
	first, second := link(home), link(other)
	second.Refuse()
	c := dial(t, "zk://"+first.Addr()+","+second.Addr()+"/late", &Options{DisconnectIsLoss: true})
	hold := lock(t, c, "first")
	second.Resume()
	first.Refuse()
	<-hold.Context().Done()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	_, err := mutexOf(t, c, "second").Lock(ctx)
	require.Error(t, err)
	first.Resume()
	lock(t, c, "second")
	exists, _, err := other.Connect(t).Exists("/late")
	require.NoError(t, err)
	require.False(t, exists)
}

func TestEnsembleWithLocalSessionsIsOneCluster(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	s := zkserver.Start(t, 3, "localSessionsEnabled=true", "localSessionsUpgradingEnabled=true")
	lock(t, dial(t, urlFor(s, "/app"), nil), "job")
	st := newTestStore(t, s.Addrs(), Options{})
	names, err := st.nameEnsembles(testCtx(t), append(s.Addrs(), zkserver.Start(t, 1).Addrs()...))
	require.NoError(t, err)
	require.Equal(t, []string{"ensemble 1", "ensemble 1", "ensemble 1", "ensemble 2"}, names)
}
