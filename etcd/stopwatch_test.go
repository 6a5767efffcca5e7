package etcd_test

import (
	"context"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestOnceRetentionIgnoresClientClocks(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	const retention = 2 * time.Second
	server, ctx := startAuthServer(t, 0), testwait.Context(t)
	root, o := rootClient(t, server), teamOptions()
	once, err := recipes.NewOnce[time.Time](dial(t, "etcd://"+server.Addr(), o), "pay", &recipes.OnceOptions{Retention: retention})
	require.NoError(t, err)
	ranAt := func() time.Time {
		at, err := once.Do(ctx, "key", func(context.Context, *recipes.Hold) (time.Time, error) { return time.Now(), nil })
		require.NoError(t, err)
		return at
	}
	first := ranAt()

	records, err := root.Get(ctx, o.Root+"/"+driver.SpaceRecord, clientv3.WithPrefix())
	require.NoError(t, err)
	require.Len(t, records.Kvs, 1)
	backdated := regexp.MustCompile(`"at":"\d{4}`).ReplaceAllString(string(records.Kvs[0].Value), `"at":"1999`)
	require.Contains(t, backdated, `"1999-`)
	put(t, root, string(records.Kvs[0].Key), backdated)

	eventually(t, "the result to expire", func() bool { return !ranAt().Equal(first) })
	require.Greater(t, ranAt().Sub(first), retention)
}

// TestStopwatchIgnoresOtherLeaders replaces one reply with that of a leader from another term.
func TestStopwatchIgnoresOtherLeaders(t *testing.T) {
	t.Parallel()
	const day = 24 * 60 * 60
	server := etcdtest.Start(t)
	tamper := make(chan func(*pb.LeaseTimeToLiveResponse), 1)
	client := newEtcdClient(t, server.Addr(),
		func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, req, reply, cc, opts...)
			if r, ok := reply.(*pb.LeaseTimeToLiveResponse); ok && err == nil && len(tamper) > 0 {
				(<-tamper)(r)
			}
			return err
		})
	store := etcd.NewStore(client, "/lockctl", quiet.TTL, quiet.Timeout)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	read := func() (r driver.Reading) {
		eventually(t, "a reading", func() bool {
			var err error
			r, err = store.(driver.Stopwatch).ReadStopwatch(t.Context())
			return err == nil
		})
		return r
	}
	first := read()
	for name, change := range map[string]func(*pb.LeaseTimeToLiveResponse){
		"deposed":      func(r *pb.LeaseTimeToLiveResponse) { r.GrantedTTL, r.TTL = r.GrantedTTL-1, r.TTL-day },
		"stepped down": func(r *pb.LeaseTimeToLiveResponse) { r.TTL = clientv3.MaxLeaseTTL },
		"newly elected": func(r *pb.LeaseTimeToLiveResponse) {
			server.Restart(t)
			r.TTL -= day
		},
	} {
		tamper <- change
		require.InDelta(t, first.Seconds, read().Seconds, day/2, name)
	}
	require.NotEqual(t, first.Epoch, read().Epoch)
	leases, err := client.Leases(t.Context())
	require.NoError(t, err)
	require.Len(t, leases.Leases, 1)
}
