package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes/driver"
)

func isCheck(req any) bool {
	read, _ := req.(*pb.RangeRequest)
	return read.GetCountOnly() && read.GetLimit() > 0
}

func TestClientsOfOneConnectionShareChecks(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	const n, enough = 100, 5
	var checks atomic.Int64
	checked := make(chan struct{})
	server := startIntercepted(t, func(_ context.Context, req any) error {
		if isCheck(req) && checks.Add(1) == enough {
			close(checked)
		}
		if _, ok := req.(*pb.LeaseGrantRequest); ok {
			<-checked
		}
		return nil
	})
	shared := server.Client(t)
	var burst sync.WaitGroup
	for range n {
		store := etcd.NewStore(shared, "/test", quiet.TTL, 3*time.Second)
		c := newClient(t, store, nil)
		burst.Go(func() { _ = c.Connect(testwait.Context(t)) })
	}
	burst.Wait()
	require.GreaterOrEqual(t, checks.Load(), int64(enough))
	require.Less(t, checks.Load(), int64(n/4))
}

func TestSlowServerGetsLongerTimeouts(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	const timeout = 300 * time.Millisecond
	var attempts atomic.Int64
	server := startIntercepted(t, func(ctx context.Context, req any) error {
		if _, ok := req.(*pb.LeaseGrantRequest); ok || isCheck(req) {
			return nil
		}
		attempts.Add(1)
		return retry.Sleep(ctx, 2*timeout)
	})
	newSession := func() driver.Session {
		return connectStore(t, etcd.NewStore(server.Client(t), "/test", quiet.TTL, timeout))
	}
	holder := newSession()
	held, _ := enter(t, holder)
	require.LessOrEqual(t, attempts.Load(), int64(3))
	require.NoError(t, holder.Leave(testwait.Context(t), held))
	require.NoError(t, newSession().Await(testwait.Context(t), held), "after an error, a waiter would sort the queue")
}

func TestRejectedWriteWaitsBeforeItsRetry(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	var attempts atomic.Int64
	server := startIntercepted(t, func(_ context.Context, req any) error {
		if _, ok := req.(*pb.LeaseGrantRequest); ok {
			attempts.Add(1)
			return rpctypes.ErrGRPCRequestTooManyRequests
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := etcd.NewStore(server.Client(t), "/test", quiet.TTL, 3*time.Second).Connect(ctx)
	require.ErrorIs(t, err, rpctypes.ErrTooManyRequests)
	require.Equal(t, int64(1), attempts.Load())
}

func TestRefusedRenewalWaitsBeforeItsRetry(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	o := etcdtest.Options()
	o.GRPC = []grpc.ServerOption{grpc.ChainStreamInterceptor(func(any, grpc.ServerStream, *grpc.StreamServerInfo, grpc.StreamHandler) error {
		return rpctypes.ErrGRPCTimeoutWaitAppliedIndex
	})}
	session, refusals := connect(t, etcdtest.StartWith(t, o).Client(t)), 0
	for start := time.Now(); refusals == 0 || time.Since(start) < time.Second; {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		err := session.Renew(ctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			require.ErrorIs(t, err, rpctypes.ErrTimeoutWaitAppliedIndex)
			refusals++
		}
	}
	require.LessOrEqual(t, refusals, 2)
}

// TestWakeupsAreLimited ends a session for which another client waits in many queues.
func TestWakeupsAreLimited(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	const locks = 4 * inflight.InitialSize
	var waking atomic.Bool
	var mu sync.Mutex
	active, peak := 0, 0
	count := func(change int) {
		mu.Lock()
		defer mu.Unlock()
		active += change
		peak = max(peak, active)
	}
	server := startIntercepted(t, func(ctx context.Context, req any) error {
		if read, ok := req.(*pb.RangeRequest); !ok || !waking.Load() || !strings.Contains(string(read.Key), "/lock/") {
			return nil
		}
		count(1)
		defer count(-1)
		return retry.Sleep(ctx, 1100*time.Millisecond) // too slow for the window to grow
	})
	holder, standby := newClientWithWindow(t, server.Client(t), 0), newClientWithWindow(t, server.Client(t), 0)
	var waiters sync.WaitGroup
	for i := range locks {
		name := fmt.Sprint(i)
		lock(t, holder, name)
		m := mutex(t, standby, name)
		waiters.Go(func() {
			_, err := m.Lock(testwait.Context(t))
			assert.NoError(t, err)
		})
		suite.WaitForEntries(t, holder, name, 2)
	}
	waking.Store(true)
	require.NoError(t, holder.Close())
	eventually(t, "the first reads to finish", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return active < peak
	})
	waking.Store(false)
	waiters.Wait()
	require.LessOrEqual(t, peak, 2*inflight.InitialSize)
}
