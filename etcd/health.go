package etcd

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// A sick member rarely fails a request. It can be silent, cut off from its peers or behind in applying writes, and it never
// resends a write that it has forwarded to a dead leader. A timeout cannot distinguish any of that from a slow cluster, and a
// watch has no timeout at all.
//
// So the driver checks its member while a request is stalled, and once per renewal interval while it has a session or a watch.
// This file decides when to check, and check.go has the rule.

// checkInterval is the initial pause between checks while a request is stalled.
const checkInterval = 200 * time.Millisecond

// errAborted is the cancellation cause of a request that will probably never get a reply.
var errAborted = errors.New("request aborted")

// A healthChecker keeps a store on members that are current.
type healthChecker struct {
	store       *store
	ctx         context.Context // canceled by close
	stop        context.CancelFunc
	running     lifetime.Group
	term        atomic.Uint64 // the raft term in the latest reply; 0 before the first one
	createdAt   time.Time
	confirmedAt atomic.Int64 // when the member was last known to be current, as a time.Duration since createdAt
	slow        slowLog

	// Only run uses these.
	raisedPatience time.Duration // see patience
	raisedAt       time.Time
	foundBehind    time.Time // when checkAllMembers last found that a member had fallen behind

	mu          sync.Mutex
	stalled     map[*trackedRequest]struct{}
	checking    bool // run is active
	requested   bool // run must do another check, even if nothing is stalled
	watches     context.Context
	stopWatches context.CancelFunc
}

func newHealthChecker(s *store) *healthChecker {
	h := &healthChecker{store: s, createdAt: time.Now(), stalled: map[*trackedRequest]struct{}{}}
	h.ctx, h.stop = context.WithCancel(context.Background())
	h.watches, h.stopWatches = context.WithCancel(context.Background())
	return h
}

func (h *healthChecker) close() {
	h.stop()
	<-h.running.Close()
}

// stallAfter returns how long a request waits before the checks start: 250 ms, unless the TTL is short.
func (h *healthChecker) stallAfter() time.Duration {
	return min(h.store.requestTimeout/12, h.renewalInterval()/4)
}

// renewalInterval returns the default interval between renewals. etcd grants a TTL of at least 2 s by default.
func (h *healthChecker) renewalInterval() time.Duration { return max(h.store.ttl, 2*time.Second) / 4 }

// A trackedRequest is the context of a request that is waiting for a reply.
type trackedRequest struct {
	context.Context
	cancel  context.CancelCauseFunc
	start   time.Time
	term    uint64 // the latest known term when the request was sent
	renewal bool   // it renews a session
}

// Err implements context.Context. An aborted request has timed out early: its outcome is just as unknown.
func (r *trackedRequest) Err() error {
	err := r.Context.Err()
	if err != nil && errors.Is(context.Cause(r.Context), errAborted) {
		return context.DeadlineExceeded
	}
	return err
}

// track registers a request, or any other wait for a prompt reply, until done is called. The returned context ends
// early if the request is probably lost. The caller must call done before it cancels ctx.
func (h *healthChecker) track(ctx context.Context, renewal bool) (_ context.Context, done func()) {
	start, stallAfter := time.Now(), h.stallAfter()
	r := &trackedRequest{start: start, term: h.term.Load(), renewal: renewal}
	r.Context, r.cancel = context.WithCancelCause(ctx)
	timer := time.AfterFunc(stallAfter, func() { h.markStalled(r) })
	return r, func() {
		r.cancel(nil)
		// A caller with a short timeout, such as a rate limiter, gives up before its request counts as stalled.
		timedOut := time.Since(start) > stallAfter/5 && hasTimedOut(ctx)
		if timer.Stop() && !timedOut {
			return
		}
		if !errors.Is(context.Cause(r.Context), errAborted) {
			h.slow.recordStall(start, ctx.Err() == nil)
		}
		h.mu.Lock()
		delete(h.stalled, r)
		h.mu.Unlock()
		if timedOut {
			h.requestCheck()
		}
	}
}

// hasTimedOut reports whether ctx was ended by its deadline or by the watchdog of a watch.
func hasTimedOut(ctx context.Context) bool {
	return errors.Is(ctx.Err(), context.DeadlineExceeded) || errors.Is(context.Cause(ctx), errWatchTimeout)
}

// markStalled starts the checks, which continue until r has ended.
func (h *healthChecker) markStalled(r *trackedRequest) {
	h.mu.Lock()
	if r.Context.Err() == nil {
		h.stalled[r] = struct{}{}
	}
	h.mu.Unlock()
	h.requestCheck()
}

// expectWatch is like expect, for the creation of a watch. If that is aborted, the watches move to a new stream.
func (h *healthChecker) expectWatch(ctx context.Context) (done func()) {
	moved := h.watchesMoved()
	tracked, finish := h.track(ctx, false)
	stop := context.AfterFunc(tracked, func() {
		if errors.Is(context.Cause(tracked), errAborted) && moved.Err() == nil {
			h.moveWatches()
		}
	})
	return sync.OnceFunc(func() {
		stop()
		finish()
	})
}

// expect is like track, for a wait that must not be aborted.
func (h *healthChecker) expect(ctx context.Context) (done func()) {
	_, done = h.track(ctx, false)
	return sync.OnceFunc(done)
}

// observeError starts a check if err suggests that another member would serve the client better.
func (h *healthChecker) observeError(err error) {
	if err == nil {
		return
	}
	err = serverError(err)
	overloaded := errors.Is(err, rpctypes.ErrTooManyRequests) // the member is far behind in applying writes
	if overloaded {
		h.slow.recordRejection()
	}
	// The codes are those of a member without a leader, a proxy without a member, and a server that is not etcd.
	if code := grpcCode(err); overloaded || isLearner(err) || code == codes.Unavailable || code == codes.Unimplemented {
		h.requestCheck()
	}
}

// observeQuorum records the reply to a write or a linearizable read, which shows that the member is current.
func (h *healthChecker) observeQuorum(header *pb.ResponseHeader) {
	h.observeTerm(header.GetRaftTerm())
	if !h.store.usesAllMembers() { // otherwise, the watches may be on another member
		h.confirm(time.Now())
	}
}

// observeTerm records the raft term in a reply from a member that has a leader.
func (h *healthChecker) observeTerm(term uint64) {
	if term == h.term.Load() {
		return
	}
	if old := h.term.Swap(term); old != 0 && old < term {
		h.moveWatches() // they may be on the former leader
	}
}

func (h *healthChecker) requestCheck() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.requested = true
	if !h.checking {
		h.checking = h.running.Go(h.run)
	}
}

// run repeats the check until no request is stalled and the router avoids no member.
func (h *healthChecker) run() {
	for began := time.Now(); ; {
		h.mu.Lock()
		needed := h.requested || len(h.stalled) > 0 || h.store.router.active.Load()
		h.checking = needed && h.ctx.Err() == nil && h.store.checkOpen() == nil
		checking := h.checking
		h.requested = false
		h.mu.Unlock()
		if !checking {
			return
		}
		start, check := time.Now(), h.checkAllMembers
		if h.store.conn != nil {
			check = h.checkConnection
		}
		if moved := check(); moved {
			began, start = time.Now(), time.Now()
		}
		_ = retry.Sleep(h.ctx, h.pause(time.Since(began), time.Since(start))) // the loop checks the context
	}
}

func (h *healthChecker) minPause() time.Duration { return min(checkInterval, h.stallAfter()) }

// pause returns the time until the next check, given how long the checks have found no fault, and how long the last one took.
// The cluster is then probably overloaded, so the checks back off. They do so slowly, because an election looks the same at first.
func (h *healthChecker) pause(faultless, took time.Duration) time.Duration {
	return min(max(h.minPause(), faultless/4, 4*took), 8*h.stallAfter())
}

// isRenewalStalled reports whether a session is waiting for a renewal.
func (h *healthChecker) isRenewalStalled() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for r := range h.stalled {
		if r.renewal && r.Err() == nil {
			return true
		}
	}
	return false
}

// abort cancels the stalled requests that match.
func (h *healthChecker) abort(match func(*trackedRequest) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for r := range h.stalled {
		if match(r) {
			r.cancel(errAborted)
		}
	}
}

// watchesMoved returns a context that is canceled when the current watches should start over.
func (h *healthChecker) watchesMoved() context.Context {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.watches
}

// moveWatches restarts the watches of a caller-supplied client that has several members. Those of the driver's own
// client move along with its connection.
func (h *healthChecker) moveWatches() {
	if !h.store.usesAllMembers() {
		return
	}
	h.store.stream.Add(1)
	h.restartWatches()
}

// restartWatches makes the users of the client library's watches read the current state and watch from there.
func (h *healthChecker) restartWatches() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopWatches()
	h.watches, h.stopWatches = context.WithCancel(context.Background())
}
