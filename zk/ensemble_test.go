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

// TestDeposedLeaderIsNotAnotherCluster dials while a leader does not know yet that the others have replaced it.
func TestDeposedLeaderIsNotAnotherCluster(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	s := zkserver.StartLaggable(t, "syncLimit=300")
	old := s.Leader(t)
	f := &lagFixture{Server: s, sick: old, healthy: (old + 1) % 3, leader: (old + 2) % 3}
	leads := func(i int) bool { return strings.Contains(s.FourLetterWord(t, i, "srvr"), "Mode: leader") }
	s.Depose(old)
	eventually(t, "a new leader", func() bool { return leads(f.healthy) || leads(f.leader) })

	c, st := f.client(t, Options{}, f.healthy, f.leader, old)
	lock(t, c, "job")

	// Dial may ignore a server that answers late, but doctor waits for each one.
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	names, err := st.nameEnsembles(ctx, f.addrs(f.healthy, old))
	require.Error(t, err, "the servers are in %v", names)
	require.True(t, leads(old))
}
