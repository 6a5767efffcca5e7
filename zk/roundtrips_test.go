package zk

import (
	"context"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/roundtrips"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

func TestRoundTrips(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	server := zkserver.Start(t, 1)
	roundtrips.Run(t, roundtrips.Server{
		Addr: server.Addrs()[0],
		Dial: func(ctx context.Context, addr string) (*recipes.Client, error) {
			return Dial(ctx, "zk://"+addr, withLongTimeouts(&Options{TTL: quiet.TTL}))
		},
		Commits: func(t testing.TB) int { return int(server.Zxid(t)) },
	}, roundtrips.Costs{
		Handoff:       roundtrips.Cost{RoundTrips: 2, Commits: 1},
		ReaderHandoff: roundtrips.Cost{RoundTrips: 2, Commits: 1},
		PermitHandoff: roundtrips.Cost{RoundTrips: 3, Commits: 1},
		Resign:        roundtrips.Cost{RoundTrips: 3, Commits: 2},
		ResignToMany:  roundtrips.Cost{RoundTrips: 4, Commits: 2},
		NewName:       roundtrips.Cost{RoundTrips: 2, Commits: 2},
		SameName:      roundtrips.Cost{RoundTrips: 2, Commits: 2},
		TryLock:       roundtrips.Cost{RoundTrips: 3, Commits: 2},
		Process:       roundtrips.Cost{RoundTrips: 5, Commits: 4},
		NewKey:        roundtrips.Cost{RoundTrips: 5, Commits: 4},
		SimilarKey:    roundtrips.Cost{RoundTrips: 3, Commits: 2},
		RecordedKey:   roundtrips.Cost{RoundTrips: 2, Commits: 0},
	})
}
