package etcd

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

// Any number of stores can use one caller-supplied client. If etcd is slow, all of them stall at once, so they share their checks.

// A checkRound is the result of checking each member once.
type checkRound struct {
	start  time.Time
	done   chan struct{} // closed when the remaining fields are set
	passed bool          // a member has completed the read
	term   uint64        // the highest that a member has reported, or 0
	behind []string
}

// A roundKey identifies the stores whose checks have the same results.
type roundKey struct {
	client     *clientv3.Client
	root       string
	stallAfter time.Duration
}

// recentRounds holds each *checkRound that is running or has just ended. It is package state because a clientv3.Client has no
// place for it.
var recentRounds sync.Map

// checkAllMembers checks a caller-supplied client. The router then avoids the members that are behind, and everything that may be
// waiting on one of them starts over. It reports whether it has found a new one.
func (h *healthChecker) checkAllMembers() (moved bool) {
	reconnectNow(h.store.client.ActiveConnection())
	round := h.sharedRound(h.ctx)
	if round == nil {
		return false
	}
	found, cleared := h.store.router.update(round.behind)
	h.store.router.abortStreams(func(member string) bool { return slices.Contains(round.behind, member) })
	if found || cleared { // after either, new watches could not share the current stream
		h.moveWatches()
	}
	if round.passed {
		h.observeCheck(round.start, round.term)
	}
	if found {
		h.foundBehind = time.Now()
	}
	logsIn := h.store.client.Username != "" // the client library's logins bypass the router, as renewals can
	h.abort(func(r *trackedRequest) bool {
		return r.start.Before(h.foundBehind) || len(round.behind) > 0 && (r.renewal || logsIn) && time.Since(r.start) > 4*h.stallAfter()
	})
	return found
}

// errOvertaken cancels the read of a member that has taken much longer than another.
var errOvertaken = errors.New("another member is faster")

// classifyMembers sends one read per member, relying on round-robin balancing.
func (h *healthChecker) classifyMembers(round *checkRound) {
	limit := h.store.attemptTimeout()
	if h.store.usesAllMembers() { // an election can fail every read except that of the former leader
		limit /= 3
	}
	limited, stop := context.WithTimeout(h.ctx, limit)
	defer stop()
	ctx, cancel := context.WithCancelCause(limited)
	defer cancel(nil)
	var mu sync.Mutex
	var checks sync.WaitGroup
	for range h.store.client.Endpoints() {
		checks.Go(func() {
			var member peer.Peer
			term, err := h.store.checkRead(ctx, h.store.client.ActiveConnection(), grpc.Peer(&member))
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				round.passed, round.term = true, max(round.term, term)
				time.AfterFunc(h.stallAfter()+time.Since(round.start), func() { cancel(errOvertaken) })
			case member.Addr != nil && (ctx.Err() == nil || errors.Is(context.Cause(ctx), errOvertaken)):
				round.behind = append(round.behind, member.Addr.String())
			}
		})
	}
	checks.Wait()
	if !round.passed {
		round.behind = nil
	}
}

// sharedRound returns a recent round of any store with the same client, or else runs one. It returns nil if ctx is done first.
func (h *healthChecker) sharedRound(ctx context.Context) *checkRound {
	key, round := roundKey{h.store.client, h.store.root, h.stallAfter()}, &checkRound{start: time.Now(), done: make(chan struct{})}
	if other, found := recentRounds.LoadOrStore(key, round); found {
		round = other.(*checkRound)
	} else {
		h.classifyMembers(round)
		close(round.done)
		time.AfterFunc(h.minPause()/2, func() { recentRounds.Delete(key) }) // before this store's next check
	}
	select {
	case <-round.done:
		return round
	case <-ctx.Done():
		return nil
	}
}
