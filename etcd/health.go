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

// When a member fails, requests do not fail with it. They wait, for one of three reasons:
//
//   - The member is silent. gRPC's keepalive takes 13 s to notice that.
//   - The member is partitioned from its peers, and has not noticed yet.
//   - The member has forwarded a write to a leader that is gone. It never resends the write, and reports that only after
//     7 s, although a new leader is elected within 1 to 2 s.
//
// A timeout cannot distinguish these from a slow cluster. So while a request is stalled, the driver checks the member
// with cheap reads (see check.go). They show whether it responds, whether it has a leader, and the raft term.

// checkInterval is the initial pause between checks while a request is stalled.
const checkInterval = 200 * time.Millisecond

// errAborted is the cancellation cause of a request that will probably never get a reply.
var errAborted = errors.New("request aborted")

// A healthChecker finds out why requests are stalled. It sends nothing while all requests are answered promptly, except
// in checkIdleWatches.
type healthChecker struct {
	store      *store
	ctx        context.Context // canceled by close
	stop       context.CancelFunc
	running    lifetime.Group
	term       atomic.Uint64 // the raft term in the latest reply; 0 before the first one
	leftSlow   time.Time     // when run last left a member that was not silent
	wasSlow    time.Time     // when a member that seemed silent last turned out to be slow
	leaderless time.Time     // when checks started to find no leader; zero after any other result
	renewing   atomic.Int64  // pending renewals whose predecessor succeeded
	metLearner atomic.Bool   // a learner has refused a request since the last check

	failingSince atomic.Pointer[time.Time] // when the first request failed since observeQuorum; nil if none has
	slow         slowLog

	mu          sync.Mutex
	stalled     map[*trackedRequest]struct{}
	checking    bool      // run is active
	requested   bool      // run must do another check, even if nothing is stalled
	overdue     time.Time // when the latest overdue request was sent; zero after a check
	foundSilent time.Time // when checkAllMembers last found that a member had become silent
	watches     context.Context
	stopWatches context.CancelFunc
}

func newHealthChecker(s *store) *healthChecker {
	h := &healthChecker{store: s, stalled: map[*trackedRequest]struct{}{}}
	h.ctx, h.stop = context.WithCancel(context.Background())
	h.watches, h.stopWatches = context.WithCancel(context.Background())
	return h
}

func (h *healthChecker) close() {
	h.stop()
	<-h.running.Close()
}

// stallAfter returns how long a request waits before the checks start: 500 ms, unless the TTL is short.
func (h *healthChecker) stallAfter() time.Duration {
	return min(h.store.requestTimeout/6, max(h.store.ttl, 2*time.Second)/8) // etcd grants at least 2 s by default
}

// A trackedRequest is the context of a request that is waiting for a reply.
type trackedRequest struct {
	context.Context
	cancel  context.CancelCauseFunc
	start   time.Time
	term    uint64 // the latest known term when the request was sent
	patient bool   // not aborted merely because some member is silent; see markStalled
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
func (h *healthChecker) track(ctx context.Context) (_ context.Context, done func()) {
	return h.register(ctx, &trackedRequest{})
}

// trackRenewal is like track, but aborts less readily. A renewal that is only slow must be allowed to complete.
func (h *healthChecker) trackRenewal(ctx context.Context) (_ context.Context, done func()) {
	return h.register(ctx, &trackedRequest{patient: true})
}

func (h *healthChecker) register(ctx context.Context, r *trackedRequest) (_ context.Context, done func()) {
	start, stallAfter := time.Now(), h.stallAfter()
	r.start, r.term = start, h.term.Load()
	r.Context, r.cancel = context.WithCancelCause(ctx)
	timer := time.AfterFunc(stallAfter, func() { h.markStalled(r) })
	return r, func() {
		r.cancel(nil)
		// A caller with a short timeout, such as a rate limiter, gives up before its request counts as stalled.
		timedOut := time.Since(start) > stallAfter/10 && hasTimedOut(ctx)
		if timer.Stop() && !timedOut {
			return
		}
		if !errors.Is(context.Cause(r.Context), errAborted) {
			h.slow.recordStall(start, ctx.Err() == nil)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.stalled, r)
		if timedOut {
			h.recordFailureLocked(start)
		}
	}
}

// hasTimedOut reports whether ctx was ended by its deadline or by the watchdog of a watch.
func hasTimedOut(ctx context.Context) bool {
	return errors.Is(ctx.Err(), context.DeadlineExceeded) || errors.Is(context.Cause(ctx), errWatchTimeout)
}

// recordFailureLocked starts a check for a failed request that was sent at start. The request is overdue if it waited
// long, or if requests have kept failing for as long as one request may take.
func (h *healthChecker) recordFailureLocked(start time.Time) {
	first := h.failingSince.Load()
	if first == nil {
		first = &start
		h.failingSince.Store(first)
	}
	waitedLong := time.Since(start) > h.stallAfter()*7/4 // includes a renewal, even with a short TTL
	if waitedLong || time.Since(*first) > h.store.requestTimeout {
		h.overdue = start
	}
	h.requestCheckLocked()
}

// markStalled starts the checks for r. If a member has been found silent since r was sent, it aborts r instead.
func (h *healthChecker) markStalled(r *trackedRequest) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r.Context.Err() != nil {
		return
	}
	if !r.patient && r.start.Before(h.foundSilent) {
		r.cancel(errAborted)
		return
	}
	h.stalled[r] = struct{}{}
	h.requestCheckLocked()
}

// expectWatch is like expect, for the creation of a watch. If that is aborted, the watches move to a new stream.
func (h *healthChecker) expectWatch(ctx context.Context) (done func()) {
	moved := h.watchesMoved()
	tracked, finish := h.track(ctx)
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
	_, done = h.register(ctx, &trackedRequest{patient: true})
	return sync.OnceFunc(done)
}

// observeError starts a check if err suggests that another member would serve the client better.
func (h *healthChecker) observeError(err error) {
	if err == nil {
		return
	}
	if err = serverError(err); errors.Is(err, rpctypes.ErrTooManyRequests) {
		h.slow.recordRejection()
	}
	switch {
	case isLearner(err):
		h.metLearner.Store(true)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.requestCheckLocked()
	case h.store.conn == nil:
	case errors.Is(err, rpctypes.ErrNoLeader), h.store.conn.hasAlternatives() && isRejection(err):
		h.mu.Lock()
		defer h.mu.Unlock()
		h.requestCheckLocked()
	case errors.Is(err, rpctypes.ErrTooManyRequests): // the member is far behind in applying writes
		h.mu.Lock()
		defer h.mu.Unlock()
		h.recordFailureLocked(time.Now())
	}
}

// isRejection reports whether err can come from a proxy whose member is down, or from a server that is not etcd.
func isRejection(err error) bool {
	return grpcCode(err) == codes.Unavailable || grpcCode(err) == codes.Unimplemented
}

// observeQuorum records the reply to a write or a linearizable read, which shows that the member is fully working.
func (h *healthChecker) observeQuorum(header *pb.ResponseHeader) {
	h.failingSince.Store(nil)
	h.observeTerm(header.GetRaftTerm())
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

func (h *healthChecker) requestCheckLocked() {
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
		checking, overdue := h.checking, h.overdue
		h.requested, h.overdue = false, time.Time{}
		h.mu.Unlock()
		if !checking {
			return
		}
		start := time.Now()
		var faulty bool
		if h.store.conn != nil {
			faulty = h.checkConnection(overdue)
		} else {
			faulty = h.checkAllMembers()
		}
		if faulty {
			began, start = time.Now(), time.Now()
		}
		_ = retry.Sleep(h.ctx, h.pause(time.Since(began), time.Since(start))) // the loop checks the context
	}
}

func (h *healthChecker) minPause() time.Duration { return min(checkInterval, h.stallAfter()/2) }

// pause returns the time until the next check, given how long the checks have found no fault, and how long the last one took.
// The cluster is then probably overloaded, so the checks back off. They do so slowly, because an election looks the same at first.
func (h *healthChecker) pause(faultless, took time.Duration) time.Duration {
	return min(max(h.minPause(), faultless/4, 4*took), 4*h.stallAfter())
}

// checkConnection checks the member to which the driver's own client is connected, and leaves it if it is unhealthy.
// overdue is when an overdue request was sent, or zero. It reports whether it found a fault other than slowness.
func (h *healthChecker) checkConnection(overdue time.Time) (faulty bool) {
	c := h.store.conn
	conn, start := c.current(), time.Now()
	if conn == nil {
		return true // gRPC is connecting
	}
	limit := 2 * h.stallAfter()
	if time.Since(h.wasSlow) < problemMemory {
		limit *= 3 // spares an overloaded cluster the handshakes of further searches
	}
	read := localRead(h.store.root + "/")
	read.Serializable = !h.metLearner.Swap(false) // a learner serves local reads
	_, err := h.check(c.silenceLimit(conn, limit), read)
	timedOut := grpcCode(err) == codes.DeadlineExceeded
	// A slow check can be due to the network, and a check that timed out can be queued behind a large reply.
	networkIsSlow := time.Since(start) >= h.stallAfter() && (!timedOut || conn.receivedBulkSince(start))
	// An overdue request may have been queued behind a large reply that is complete by now.
	requestIsStuck := overdue.After(conn.createdAt) && !conn.receivedBulkSince(overdue)
	noLeader := errors.Is(err, rpctypes.ErrNoLeader)
	if !noLeader {
		h.leaderless = time.Time{}
	} else if time.Since(h.leaderless) > problemMemory {
		h.leaderless = start
	}
	switch {
	case h.ctx.Err() != nil:
	case isLearner(err):
		c.leave(conn, "is a learner")
	case noLeader && networkIsSlow && start.Sub(h.leaderless) < h.store.requestTimeout:
		c.recordProblem(conn, "has no leader") // an election ends sooner than a reconnect would
	case noLeader:
		c.leave(conn, "has no leader")
	case timedOut && !conn.receivedSince(start):
		h.leaveSilent(conn, start)
	case !c.hasAlternatives():
	case isRejection(err):
		c.leave(conn, "rejects requests")
	case (timedOut || requestIsStuck) && !networkIsSlow && time.Since(h.leftSlow) > problemMemory:
		h.leaveStuck(conn)
	}
	return c.current() != conn || noLeader || isLearner(err)
}

// leaveSilent leaves a member that has sent nothing since start, provided that another server responds first.
func (h *healthChecker) leaveSilent(conn *trackedConn, start time.Time) {
	const reason = "does not respond"
	c := h.store.conn
	c.recordProblem(conn, reason)
	ctx, cancel := context.WithTimeout(h.ctx, problemMemory)
	defer cancel()
	silent := func() bool { return c.current() == conn && !conn.receivedSince(start) }
	if server := c.findAlternative(ctx, conn, 2*h.stallAfter(), silent); server != "" {
		c.prefer(server)
		c.leave(conn, reason)
	} else if conn.receivedSince(start) {
		h.wasSlow = time.Now()
		c.recordProblem(conn, "responds slowly")
	}
}

// leaveStuck leaves a member that responds but completes no requests, because its disk is stuck or it is being
// defragmented. The whole cluster may be slow instead, so it does that rarely, only if reconnecting is fast, and not while a
// renewal may succeed.
func (h *healthChecker) leaveStuck(conn *trackedConn) {
	c := h.store.conn
	ctx, cancel := context.WithTimeout(h.ctx, c.silenceLimit(conn, 2*h.stallAfter()))
	defer cancel()
	server := c.findAlternative(ctx, conn, h.stallAfter(), func() bool { return h.renewing.Load() == 0 })
	if server != "" {
		h.leftSlow = time.Now()
		c.prefer(server)
		c.leave(conn, "does not complete requests")
	}
}

// checkIdleWatches starts a check if the watches may be on a different member than the renewals. A holder whose
// watch is on a silent member would otherwise miss the deletion of its entry, and a waiter would miss its turn.
func (h *healthChecker) checkIdleWatches() {
	if h.store.usesAllMembers() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.requestCheckLocked()
	}
}

// checkAllMembers checks a caller-supplied client. The router then avoids the silent members, and everything that may be
// waiting on one of them starts over. It reports whether a member is silent.
func (h *healthChecker) checkAllMembers() (faulty bool) {
	reconnectNow(h.store.client.ActiveConnection())
	cutoff := time.Now()
	round := h.sharedRound(h.ctx)
	if round == nil {
		return false
	}
	if round.term != 0 {
		h.observeCheck(round.term)
	}
	found, cleared := h.store.router.update(round.silent, round.responsive)
	if found || cleared { // after either, new watches could not share the current stream
		h.moveWatches()
	}
	if found {
		cutoff = time.Now()
		h.mu.Lock()
		h.foundSilent = cutoff
		h.mu.Unlock()
	}
	if len(round.silent) > 0 { // also if it is known, because the client library's logins bypass the router
		h.abort(func(r *trackedRequest) bool { return r.start.Before(cutoff) })
	}
	return len(round.silent) > 0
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
