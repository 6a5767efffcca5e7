package etcd

import (
	"context"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Any number of stores can use one caller-supplied client. If etcd is slow, all of them stall at once, so they share their checks.

// A checkRound is the result of checking each member once.
type checkRound struct {
	done               chan struct{} // closed when the remaining fields are set
	silent, responsive []string
	term               uint64 // the highest that a member has reported; 0 if none has replied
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

// sharedRound returns a recent round of any store with the same client, or else runs one. It returns nil if ctx is done first.
func (h *healthChecker) sharedRound(ctx context.Context) *checkRound {
	key, round := roundKey{h.store.client, h.store.root, h.stallAfter()}, &checkRound{done: make(chan struct{})}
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
