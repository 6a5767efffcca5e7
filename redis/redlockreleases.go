package redis

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes/driver"
)

// settleTime is how long the other nodes' notifications of a release may lag behind the first.
const settleTime = 5 * time.Millisecond

// A watchEvent is a change in one node's release watch.
type watchEvent int

const (
	watchReady    watchEvent = iota
	watchNotified            // the node published a release
	watchEnded               // the watch ended or failed to start
)

var errTooFewSubscribed = errors.New("too few servers are available for release notifications")

// Releases implements driver.ReleaseWatcher. It subscribes on enough nodes to overlap with every majority. It notifies
// the caller once a majority has published a release, or settleTime after the first node has.
func (r *redlock) Releases(ctx context.Context, name string) (<-chan struct{}, error) {
	ctx, cancel := context.WithCancel(ctx)
	events := make(chan watchEvent)
	send := func(s watchEvent) {
		select {
		case events <- s:
		case <-ctx.Done():
		}
	}
	for _, n := range r.nodes {
		r.tasks.Go(func() { // if this fails, so does the last call of Go
			defer send(watchEnded)
			releases, err := n.notifier.Signals(ctx, n.layout.channel(name))
			if err != nil {
				return
			}
			send(watchReady)
			for range releases {
				send(watchNotified)
			}
		})
	}
	out, ready := make(chan struct{}, 1), make(chan struct{})
	if !r.tasks.Go(func() {
		defer cancel()
		defer context.AfterFunc(r.tasks.Context(), cancel)()
		defer close(out)
		r.merge(ctx, events, out, ready)
	}) {
		cancel()
		return nil, driver.ErrClosed
	}
	select {
	case <-ready:
		return out, nil
	case <-ctx.Done():
		return nil, oneline.Join(errTooFewSubscribed, ctx.Err())
	}
}

// merge combines the nodes' watches into out, until too few of them remain. It closes ready once enough have started.
func (r *redlock) merge(ctx context.Context, events <-chan watchEvent, out, ready chan struct{}) {
	needed := len(r.nodes) - r.quorum + 1
	listening, ended, notified := 0, 0, 0
	settled := time.NewTimer(0)
	defer settled.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-settled.C:
			if notified > 0 {
				notified = 0
				wake(out)
			}
		case s := <-events:
			switch s {
			case watchReady:
				listening++
				if listening == needed {
					close(ready)
				}
			case watchEnded:
				ended++
				if len(r.nodes)-ended < needed {
					return
				}
			case watchNotified:
				notified++
				if notified == 1 {
					settled.Reset(settleTime)
				}
				if notified >= r.quorum {
					notified = 0
					wake(out)
				}
			}
		}
	}
}

// wake makes c ready without blocking.
func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
