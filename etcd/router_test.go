package etcd_test

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes/driver"
)

var routedQueue = driver.Queue{Space: driver.SpaceLock, Name: "job"}

// A routedSession uses a caller-supplied client without keepalive. Its renewal stream is on the second member, while
// everything else goes to the first one until silenceFirst is called.
type routedSession struct {
	driver.Session
	*frontedServer
	store driver.Store
	user  *clientv3.Client
}

func startRouted(t *testing.T) *routedSession {
	r := &routedSession{frontedServer: startFronted(t, etcdtest.Start(t))}
	r.user = r.ClientAt(t, r.addrs[1])
	r.store = etcd.NewStore(r.user, "/test", time.Minute, 3*time.Second)
	t.Cleanup(func() { require.NoError(t, r.store.Close()) })
	r.Session = connectStore(t, r.store)
	require.NoError(t, r.Renew(t.Context()))
	r.connectTo(t, r.addrs[0]) // gRPC keeps the old connection for as long as it has a stream
	return r
}

func (r *routedSession) connectTo(t *testing.T, addrs ...string) {
	r.user.SetEndpoints(addrs...)
	for _, addr := range addrs {
		eventually(t, "a reply from "+addr, func() bool {
			var member peer.Peer
			_, err := pb.NewKVClient(r.user.ActiveConnection()).Range(t.Context(), &pb.RangeRequest{Key: []byte("x")}, grpc.Peer(&member))
			return err == nil && member.Addr.String() == addr
		})
	}
}

func (r *routedSession) silenceFirst(t *testing.T) {
	r.connectTo(t, r.addrs...)
	r.links[0].Stall(faultlink.Replies) // requests remain observable
	t.Cleanup(r.links[0].Resume)
}

// renewUntil sends nothing but renewals, like an idle client.
func (r *routedSession) renewUntil(t *testing.T, what string, done func() bool) {
	eventually(t, what, func() bool {
		_ = r.Renew(t.Context()) // a busy machine can make any member seem silent
		return done()
	})
}

func (r *routedSession) enterVerified(t *testing.T) driver.Entry {
	own, _, err := r.Enter(t.Context(), routedQueue, nil)
	require.NoError(t, err)
	_, err = r.Session.(driver.Verifier).Verify(t.Context(), []driver.Entry{own})
	require.NoError(t, err)
	eventually(t, "the watches of the session and the entry", func() bool { return r.Calls()["Watch"] >= 2 })
	require.True(t, r.watches(own))
	return own
}

func (r *routedSession) watches(own driver.Entry) bool {
	return r.Session.(driver.Verifier).Watches(own)
}

func TestIdleHolderNoticesDeletionDespiteSilentMember(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	r := startRouted(t)
	own := r.enterVerified(t)
	r.silenceFirst(t)
	_, err := r.Client(t).Delete(t.Context(), "/test/lock/", clientv3.WithPrefix())
	require.NoError(t, err)

	r.renewUntil(t, "the driver to distrust its watch", func() bool { return !r.watches(own) })
	// A renewal's read can reveal the deletion before the silent member is known. A client then repeats a lost Verify.
	var gone []bool
	r.renewUntil(t, "a reply to Verify", func() bool {
		gone, err = r.Session.(driver.Verifier).Verify(t.Context(), []driver.Entry{own})
		return err == nil
	})
	require.Equal(t, []bool{true}, gone)
}

// TestLazyWatchLeavesSilentMember covers the watch that delivers breaks and release requests.
func TestLazyWatchLeavesSilentMember(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	r := startRouted(t)
	ctx, cancel := context.WithCancel(testwait.Context(t))
	var delivered atomic.Bool
	ended := make(chan error, 1)
	go func() {
		ended <- r.store.Watch(ctx, driver.Scope{Space: driver.SpaceRegister, Name: "r", Lazy: true}, func(e driver.Event) {
			delivered.CompareAndSwap(false, e.Type == driver.Put)
		})
	}()
	eventually(t, "the watch", func() bool { return r.Calls()["Watch"] >= 1 })
	r.silenceFirst(t)
	direct := etcd.NewStore(r.Client(t), "/test", quiet.TTL, quiet.Timeout)
	_, err := direct.Swap(ctx, driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: "r"}}, []byte("{}"))
	require.NoError(t, err)

	r.renewUntil(t, "the event", delivered.Load)
	cancel()
	require.ErrorIs(t, <-ended, context.Canceled)
}

func TestRequestsAvoidSilentMember(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for name, leave := range map[string]int{"until it responds": 3, "unless it is the last one": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startRouted(t)
			own := r.enterVerified(t)
			var reached atomic.Bool
			r.links[0].Observe(func(_ int, _ faultlink.Direction, data []byte) {
				reached.CompareAndSwap(false, bytes.Contains(data, []byte("marker")))
			})
			cycle := func() {
				e, _, err := r.Enter(testwait.Context(t), driver.Queue{Space: driver.SpaceLock, Name: "marker"}, nil)
				require.NoError(t, err)
				require.NoError(t, r.Leave(testwait.Context(t), e))
			}
			r.silenceFirst(t)
			r.renewUntil(t, "the driver to find the silent member", func() bool { return !r.watches(own) })
			for range 10 {
				cycle()
			}
			require.False(t, reached.Load())

			r.user.SetEndpoints(r.addrs[:leave]...)
			r.links[0].Resume()
			eventually(t, "a request to the first member", func() bool {
				cycle()
				return reached.Load()
			})
		})
	}
}
