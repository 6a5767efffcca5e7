package redis

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// A server whose host has crashed neither redirects its clients nor closes their connections. This file finds its
// replacement in time for a renewal.

const (
	// discoveryTimeout limits a request for the master's address, after which another Sentinel or cluster node is asked.
	discoveryTimeout = time.Second
	// While requests to a cluster fail, its slot map is reloaded every slotReloadInterval. Reloading continues for
	// slotReloadPeriod after a failure, which outlasts the retry.
	slotReloadInterval = 500 * time.Millisecond
	slotReloadPeriod   = minReadTimeout + time.Second
)

// A recovery tracks the background work that follows a request without a reply.
type recovery struct {
	running  atomic.Bool
	failedAt atomic.Pointer[time.Time]
}

// recoverInBackground runs f, unless an earlier call is still running.
func (n *node) recoverInBackground(f func()) {
	if n.recovery.running.CompareAndSwap(false, true) {
		n.workers.GoPooled(func() {
			defer n.recovery.running.Store(false)
			f()
		})
	}
}

func isTimeout(err error) bool {
	if err == nil {
		return false
	}
	var netErr net.Error // includes context.DeadlineExceeded
	return errors.As(err, &netErr) && netErr.Timeout()
}

// dropIdleAfterTimeout closes the idle connections if a renewal has timed out. They may all be dead, and each would
// cost another renewal.
func (n *node) dropIdleAfterTimeout(err error) {
	if client, single := n.client.(*redis.Client); single && isTimeout(err) {
		n.recoverInBackground(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			closeIdle(ctx, client.WithTimeout(time.Millisecond))
		})
	}
}

// reloadSlotsAfterFailure looks for a promoted replica if a cluster node has not replied. On its own, go-redis keeps
// sending requests to that node for up to a minute.
func (n *node) reloadSlotsAfterFailure(err error) {
	cluster, ok := n.client.(*redis.ClusterClient)
	if unanswered := ok && err != nil && (errors.As(err, new(net.Error)) || errors.Is(err, io.EOF)); !unanswered {
		return
	}
	now := time.Now()
	n.recovery.failedAt.Store(&now)
	n.recoverInBackground(func() {
		for time.Since(*n.recovery.failedAt.Load()) < slotReloadPeriod {
			cluster.ReloadState(context.Background()) // returns immediately
			select {
			case <-time.After(slotReloadInterval):
			case <-n.workers.Context().Done():
				return
			}
		}
	})
}

// newClusterNode returns a client for one node of a cluster.
func newClusterNode(o *redis.Options) *redis.Client {
	client := redis.NewClient(o)
	client.AddHook(reloadTimeout{})
	return client
}

// reloadTimeout is a redis.Hook that applies discoveryTimeout to background reloads of the slot map. go-redis asks one
// random node at a time, which can be the silent one.
type reloadTimeout struct{}

func (reloadTimeout) DialHook(next redis.DialHook) redis.DialHook { return next }

func (reloadTimeout) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (reloadTimeout) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if _, reload := cmd.(*redis.ClusterSlotsCmd); reload && ctx.Done() == nil {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, discoveryTimeout)
			defer cancel()
		}
		return next(ctx, cmd)
	}
}
