package etcd_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/puttest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

func TestPutManyCommits(t *testing.T) {
	t.Parallel()
	server, c := startAndDial(t)
	puttest.RunCommits(t, c, func() int { return server.Counts(t).Proposals }, puttest.Commits{New: 2, Skipping: 4, Mixed: 8, Existing: 8})
}

func TestSwapBatchConflicts(t *testing.T) {
	t.Parallel()
	puttest.RunConflicts(t, etcd.NewStore(etcdtest.Start(t).Client(t), "/test", quiet.TTL, quiet.Timeout))
}

func TestPutManyHonorsServerLimits(t *testing.T) {
	t.Parallel()
	for flag, limit := range map[string]struct {
		value   string
		commits int64
	}{"--max-txn-ops": {"20", 15}, "--max-request-bytes": {"16384", 13}} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			addr := etcdtest.StartInstalled(t, flag, limit.value)
			client, q := newEtcdClient(t, addr), puttest.Queue(t, dial(t, "etcd://"+addr, nil))
			revision := func() int64 {
				resp, err := client.Get(testwait.Context(t), "key")
				require.NoError(t, err)
				return resp.Header.Revision
			}
			for _, replace := range []bool{false, true} {
				before := revision()
				puttest.Add(t, q, puttest.Items(200, strings.Repeat("x", 200), replace))
				require.LessOrEqual(t, revision()-before, limit.commits)
			}
		})
	}
}

func TestPutManyStopsAtAnOversizedItem(t *testing.T) {
	t.Parallel()
	q := puttest.Queue(t, dial(t, "etcd://"+etcdtest.StartInstalled(t, "--max-request-bytes", "16384"), nil))
	items := puttest.Items(4, "", false)
	items[2].Value = strings.Repeat("x", 20_000)
	counts, err := puttest.Put(t, q, items)
	require.ErrorContains(t, err, "request is too large")
	require.Equal(t, 2, counts[recipes.PutAdded])
}

func TestPutManyWithoutSpace(t *testing.T) {
	t.Parallel()
	server := startSmallServer(t)
	client, injected := newMisreportingClient(t, server)
	c, err := etcd.Open(testwait.Context(t), client, &etcd.Options{TTL: quiet.TTL})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	q := puttest.Queue(t, c)
	injected.Store(new(rpctypes.ErrGRPCNoSpace)) // etcd applies the transaction that exhausts the quota
	puttest.Add(t, q, puttest.Items(3, "old", false))
	require.Nil(t, injected.Load())

	fillQuota(t, client)
	for _, items := range [][]recipes.PutItem[string]{make([]recipes.PutItem[string], 5), puttest.Items(5, "new", true)} {
		counts, err := puttest.Put(t, q, items)
		requireNoSpace(t, err)
		require.Equal(t, 5, counts[recipes.PutNotSent])
	}
	require.Len(t, keys(t, server, "/lockctl/item/"), 3)
}

func TestPutManyNamesTheMissingPermission(t *testing.T) {
	t.Parallel()
	server, ctx := startAuthServer(t, 0), testwait.Context(t)
	root := rootClient(t, server)
	_, err := root.RoleGrantPermission(ctx, "team", "/other/", "/other0", 0) // read
	require.NoError(t, err)
	opts := teamOptions()
	opts.Root = "/other"
	counts, err := puttest.Put(t, puttest.Queue(t, dial(t, "etcd://"+server.Addr(), opts)), puttest.Items(5, "", false))
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.ErrorContains(t, err, "the user needs readwrite permission for /other/item/")
	require.Equal(t, 5, counts[recipes.PutNotSent])
}
