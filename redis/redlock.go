package redis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A redlock implements driver.Leaser on independent nodes. A lease belongs to the ID that a majority of them store.
//
// Each attempt to acquire writes a unique ID, the lease ID followed by an attempt number, so that rolling back one
// attempt never affects a later one.
type redlock struct {
	nodes       []*node
	quorum      int
	drift       float64       // maximum clock drift, as a fraction of elapsed time
	nodeTimeout time.Duration // 0 selects a fraction of the TTL
	attempts    atomic.Uint64
	maxTTL      atomic.Int64 // the longest TTL requested so far, which bounds the lifetime of any key

	tasks lifetime.Group // runs requests and rollbacks

	mu         sync.Mutex
	splitVotes map[string]time.Time // time of the last split vote, by lock name
	ballots    map[string]*ballot   // by attempt ID, while votes are in flight
}

var (
	_ driver.Leaser         = (*redlock)(nil)
	_ driver.ReleaseWatcher = (*redlock)(nil)
	_ driver.Prompt         = (*redlock)(nil)
	_ driver.Pooled         = (*redlock)(nil)
)

const (
	nodeTimeoutDivisor    = 10                     // the default node timeout is the TTL divided by this
	minDrift              = 2 * time.Millisecond   // allows for the precision of key expiry
	rollbackTimeout       = 500 * time.Millisecond // for one rollback request, which Close does not cancel
	minRollbackDelay      = 50 * time.Millisecond  // initial delay between rollback requests
	maxRollbackDelay      = time.Second            // maximum delay between rollback requests
	splitVoteWindow       = time.Second            // how long a lock counts as contended after a split vote
	maxSplitVotes         = 1000                   // size of splitVotes at which expired records are pruned
	defaultRequestTimeout = 4 * time.Second        // for requests that have no TTL
	stragglerTimeout      = 100 * time.Millisecond // how long List waits for the other nodes once a majority has replied
)

func newRedlock(nodes []*node, drift float64, nodeTimeout time.Duration) *redlock {
	return &redlock{
		nodes: nodes, quorum: len(nodes)/2 + 1, drift: drift, nodeTimeout: nodeTimeout,
		splitVotes: map[string]time.Time{}, ballots: map[string]*ballot{},
	}
}

func (r *redlock) Engine() string { return "redlock" }

// Prompt implements driver.Prompt. Canceled requests continue in background goroutines.
func (r *redlock) Prompt() bool { return true }

// PoolSize implements driver.Pooled. Each request goes to every node.
func (r *redlock) PoolSize() int {
	size := r.nodes[0].poolSize()
	for _, n := range r.nodes {
		size = min(size, n.poolSize())
	}
	return size
}

// Close waits for requests in flight, and abandons unfinished rollbacks.
func (r *redlock) Close() error {
	r.tasks.Stop()
	var errs []error
	for _, n := range r.nodes {
		errs = append(errs, n.close())
	}
	return oneline.Join(errs...)
}

// timeoutFor returns the timeout of a request to one node.
func (r *redlock) timeoutFor(ttl time.Duration) time.Duration {
	if r.nodeTimeout > 0 {
		return r.nodeTimeout
	}
	return ttl / nodeTimeoutDivisor
}

// maxDrift returns how far the clocks may drift apart during ttl.
func maxDrift(ttl time.Duration, drift float64) time.Duration {
	return time.Duration(float64(ttl)*drift) + minDrift
}

// elapsed returns the time since start by the monotonic clock or the wall clock, whichever is greater. The monotonic
// clock stops while the machine is suspended, and the wall clock can be set back.
func elapsed(start time.Time) time.Duration {
	now := time.Now()
	return max(now.Sub(start), now.Round(0).Sub(start.Round(0)))
}

// A nodeReply is the result of a request to one node.
type nodeReply struct {
	node  *node
	lease driver.Lease
	err   error
}

// fanOut sends request to the nodes concurrently, and calls onReply for each node when it responds or times out. It
// does not wait for the replies, and returns false if r is closed before it has started every request.
func (r *redlock) fanOut(nodes []*node, timeout time.Duration, request func(context.Context, *node) (driver.Lease, error), onReply func(nodeReply)) bool {
	for _, n := range nodes {
		if !r.tasks.GoPooled(func() {
			ctx, cancel := context.WithTimeout(r.tasks.Context(), timeout)
			lease, err := request(ctx, n)
			cancel()
			onReply(nodeReply{n, lease, err})
		}) {
			return false
		}
	}
	return true
}

// Acquire implements driver.Leaser. It normally contacts all nodes concurrently. After a recent split vote, in which no
// contender got a majority, it contacts the first node before the others, because the contender that gets that node is
// likely to get the rest.
func (r *redlock) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	start := time.Now()
	r.raiseMaxTTL(ttl)
	attempt := want
	attempt.ID += ":" + strconv.FormatUint(r.attempts.Add(1), 10)
	replies, decided := make(chan nodeReply, len(r.nodes)), make(chan struct{})
	granted := false // final once decided is closed
	b := r.openBallot(attempt.ID)
	requestVotes := func(nodes []*node) bool {
		return r.fanOut(nodes, r.timeoutFor(ttl), func(ctx context.Context, n *node) (driver.Lease, error) {
			return n.acquire(ctx, voteScript, attempt, ttl)
		}, func(a nodeReply) {
			replies <- a
			r.recordVote(attempt.ID, b, a.node)
			<-decided
			if !granted && !errors.Is(a.err, driver.ErrTaken) {
				r.rollBack(a.node, attempt, a.err == nil)
			}
		})
	}
	defer func() {
		if !granted {
			r.dropBallot(attempt.ID)
		}
		close(decided)
	}()
	t := tally{nodes: len(r.nodes), quorum: r.quorum, asked: len(r.nodes), holders: map[string]driver.Lease{}, count: map[string]int{}}
	if r.hadSplitVote(want.Name) {
		t.asked = 1
	}
	for from := 0; from < t.asked; {
		if !requestVotes(r.nodes[from:t.asked]) {
			return want, driver.ErrClosed
		}
		for from = t.asked; !t.decided(); {
			select {
			case a := <-replies:
				t.add(a)
			case <-ctx.Done():
				return want, ctx.Err()
			}
		}
		if t.taken == 0 {
			t.asked = len(r.nodes)
		}
	}
	got, err := t.outcome(want)
	if errors.Is(err, driver.ErrTaken) && t.granted > 0 {
		r.recordSplitVote(want.Name)
	}
	if err != nil {
		return got, err
	}
	if left := ttl - elapsed(start) - maxDrift(ttl, r.drift); left <= 0 {
		return want, fmt.Errorf("reaching a majority took %v, too long for a TTL of %v", elapsed(start), ttl)
	}
	granted = true
	return got, nil
}

// recordSplitVote records that contenders for a lock split the nodes among them.
func (r *redlock) recordSplitVote(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if len(r.splitVotes) >= maxSplitVotes {
		maps.DeleteFunc(r.splitVotes, func(_ string, at time.Time) bool { return now.Sub(at) > splitVoteWindow })
	}
	r.splitVotes[name] = now
}

// hadSplitVote reports whether the lock had a split vote within splitVoteWindow.
func (r *redlock) hadSplitVote(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, ok := r.splitVotes[name]
	return ok && time.Since(at) <= splitVoteWindow
}

// raiseMaxTTL raises r.maxTTL to at least ttl.
func (r *redlock) raiseMaxTTL(ttl time.Duration) {
	for {
		known := r.maxTTL.Load()
		if int64(ttl) <= known || r.maxTTL.CompareAndSwap(known, int64(ttl)) {
			return
		}
	}
}

// rollBack releases l on a node, retrying until the node confirms or the key must have expired. If the node never
// answered the original request, that request may still be in flight, so ErrGone is not conclusive. rollBack must run
// in a goroutine that Close waits for.
func (r *redlock) rollBack(n *node, l driver.Lease, answered bool) {
	expired := time.Now().Add(time.Duration(r.maxTTL.Load()))
	for wait := minRollbackDelay; time.Now().Before(expired); wait = min(2*wait, maxRollbackDelay) {
		ctx, cancel := context.WithTimeout(context.Background(), rollbackTimeout)
		err := n.release(ctx, l, true)
		cancel()
		if err == nil || answered && errors.Is(err, driver.ErrGone) || errors.Is(err, driver.ErrDenied) || errors.Is(err, recipes.ErrInvalid) {
			return
		}
		if retry.Sleep(r.tasks.Context(), wait) != nil {
			return
		}
	}
}

// VariableTTL implements driver.VariableTTL.
func (r *redlock) VariableTTL() bool { return true }

// DetachesLeases implements driver.LeaseDetacher.
func (r *redlock) DetachesLeases() bool { return true }

// Renew implements driver.Leaser. It does not recreate the key on nodes that have lost it.
func (r *redlock) Renew(ctx context.Context, l driver.Lease, ttl time.Duration) error {
	r.raiseMaxTTL(ttl)
	return r.broadcast(ctx, r.timeoutFor(ttl), func(ctx context.Context, n *node) error {
		return n.renew(ctx, l, ttl)
	}, nil, r.needQuorum)
}

// Reassign implements driver.Leaser. A node that already has the new ID counts, so that a retry completes an earlier attempt.
func (r *redlock) Reassign(ctx context.Context, l driver.Lease, id string) error {
	return r.broadcast(ctx, defaultRequestTimeout, func(ctx context.Context, n *node) error {
		return n.reassign(ctx, l, id)
	}, nil, r.needQuorum)
}

// needQuorum is a decide function for broadcast that requires success on a majority of the nodes.
func (r *redlock) needQuorum(done, gone, failed int) (bool, error) {
	switch {
	case done >= r.quorum:
		return true, nil
	case len(r.nodes)-gone < r.quorum:
		return true, driver.ErrGone
	case len(r.nodes)-gone-failed < r.quorum:
		return true, fmt.Errorf("%d of %d servers did not respond", failed, len(r.nodes))
	}
	return false, nil
}

// Release implements driver.Leaser. It succeeds once a majority of the nodes no longer have the lease. Nodes that
// failed are retried in the background.
func (r *redlock) Release(ctx context.Context, l driver.Lease) error {
	return r.broadcast(ctx, defaultRequestTimeout, func(ctx context.Context, n *node) error {
		if err := r.awaitVote(ctx, l.ID, n); err != nil {
			return err
		}
		return n.release(ctx, l, true)
	}, func(n *node) { r.rollBack(n, l, false) }, func(done, gone, failed int) (bool, error) {
		settled := done+gone >= r.quorum
		all := done+gone+failed == len(r.nodes)
		switch {
		case settled && done > 0:
			return true, nil
		case settled && all:
			return true, driver.ErrGone
		case all:
			return true, fmt.Errorf("%d of %d servers did not respond", failed, len(r.nodes))
		}
		return false, nil
	})
}

// broadcast sends request to all nodes, and returns as soon as decide reports an outcome. decide receives the numbers
// of nodes that have succeeded, returned ErrGone and failed. If onFailure is not nil, it is called for each node that
// fails.
func (r *redlock) broadcast(ctx context.Context, timeout time.Duration, request func(context.Context, *node) error, onFailure func(*node),
	decide func(done, gone, failed int) (bool, error),
) error {
	replies := make(chan error, len(r.nodes))
	if !r.fanOut(r.nodes, timeout, func(ctx context.Context, n *node) (driver.Lease, error) {
		return driver.Lease{}, request(ctx, n)
	}, func(a nodeReply) {
		replies <- a.err
		if onFailure != nil && a.err != nil && !errors.Is(a.err, driver.ErrGone) {
			onFailure(a.node)
		}
	}) {
		return driver.ErrClosed
	}
	var done, gone, failed int
	var last error
	for {
		select {
		case err := <-replies:
			switch {
			case err == nil:
				done++
			case errors.Is(err, driver.ErrGone):
				gone++
			default:
				failed++
				last = err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
		if settled, err := decide(done, gone, failed); settled {
			switch {
			case err == nil || last == nil || errors.Is(err, driver.ErrGone):
			case errors.Is(last, recipes.ErrInvalid): // the node did respond
				return last
			default:
				return fmt.Errorf("%w: %w", err, last)
			}
			return err
		}
	}
}
