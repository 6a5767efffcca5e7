package etcd_test

import (
	"context"
	"testing"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/roundtrips"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func TestRoundTrips(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	server := etcdtest.Start(t)
	roundtrips.Run(t, roundtrips.Server{
		Addr: server.Addr(),
		Dial: func(ctx context.Context, addr string) (*recipes.Client, error) {
			opts := &etcd.Options{TTL: quiet.TTL, Client: recipes.ClientOptions{ConnectTimeout: quiet.Timeout, CloseTimeout: quiet.Timeout}}
			return etcd.DialPatiently(ctx, "etcd://"+addr, opts)
		},
		Commits: func(t testing.TB) int { return server.Counts(t).Proposals },
	}, roundtrips.Costs{
		Handoff:       roundtrips.Cost{RoundTrips: 2, Commits: 1},
		ReaderHandoff: roundtrips.Cost{RoundTrips: 2, Commits: 1},
		PermitHandoff: roundtrips.Cost{RoundTrips: 4, Commits: 1},
		Resign:        roundtrips.Cost{RoundTrips: 3, Commits: 2},
		ResignToMany:  roundtrips.Cost{RoundTrips: 3, Commits: 2},
		NewName:       roundtrips.Cost{RoundTrips: 2, Commits: 2},
		SameName:      roundtrips.Cost{RoundTrips: 2, Commits: 2},
		TryLock:       roundtrips.Cost{RoundTrips: 3, Commits: 2},
		Process:       roundtrips.Cost{RoundTrips: 5, Commits: 4},
		NewKey:        roundtrips.Cost{RoundTrips: 3, Commits: 2},
		SimilarKey:    roundtrips.Cost{RoundTrips: 3, Commits: 2},
		RecordedKey:   roundtrips.Cost{RoundTrips: 1, Commits: 0},
	})
}
