package redis

import "context"

// A ballot tracks the in-flight requests of one Acquire attempt. A majority can grant the lock before every node has
// voted, and a release that overtook a pending vote would leave the key behind on that node.
type ballot struct {
	voted   map[*node]chan struct{} // closed when the node has voted or timed out
	pending int                     // number of nodes yet to vote; guarded by redlock.mu
}

// openBallot registers the ballot for a new attempt.
func (r *redlock) openBallot(id string) *ballot {
	b := &ballot{voted: map[*node]chan struct{}{}, pending: len(r.nodes)}
	for _, n := range r.nodes {
		b.voted[n] = make(chan struct{})
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ballots[id] = b
	return b
}

// recordVote records that n has voted, and forgets the ballot after the last vote.
func (r *redlock) recordVote(id string, b *ballot, n *node) {
	close(b.voted[n])
	r.mu.Lock()
	defer r.mu.Unlock()
	b.pending--
	if b.pending == 0 {
		delete(r.ballots, id)
	}
}

// dropBallot forgets the ballot of a failed attempt, which will never be released.
func (r *redlock) dropBallot(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.ballots, id)
}

// awaitVote waits until n has voted on the attempt with the given ID.
func (r *redlock) awaitVote(ctx context.Context, id string, n *node) error {
	r.mu.Lock()
	b := r.ballots[id]
	r.mu.Unlock()
	if b == nil {
		return nil
	}
	select {
	case <-b.voted[n]:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
