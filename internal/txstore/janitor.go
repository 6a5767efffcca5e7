package txstore

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// There is no daemon, so clients do the housekeeping: those that see an expired session remove it, and those that write
// prune the log.

const (
	// pruneOdds is the average number of writes per attempt to prune. With a counter, short-lived processes would never
	// prune.
	pruneOdds = 32
	// pruneInterval is the shortest time between a client's attempts.
	pruneInterval = 5 * time.Second
)

// A janitor is the state of a Store's housekeeping.
type janitor struct {
	reaping atomic.Bool
	// pruning is full while Prune runs, and guards prunedAt. Waiting for a mutex would stop the clock of testing/synctest.
	pruning  chan struct{}
	prunedAt time.Time
}

// reap removes expired sessions and their entries, except for guarded ones.
func (s *Store) reap(ctx context.Context, expired []string) error {
	for _, id := range expired {
		if _, err := s.endSession(ctx, id, true); err != nil {
			return err
		}
	}
	return nil
}

// endSession calls EndSession until it is done or only guarded entries are left.
func (s *Store) endSession(ctx context.Context, id string, ifExpired bool) (done bool, err error) {
	for removed := 1; removed > 0 && !done && err == nil; {
		err = s.send(ctx, func(ctx context.Context) (err error) {
			removed, done, err = s.ops.EndSession(ctx, id, ifExpired)
			return err
		})
	}
	return done, err
}

// reapAsync is like reap, but does not wait. After a failure, the next renewal reports the sessions again.
func (s *Store) reapAsync(expired []string) {
	if len(expired) > 0 && s.janitor.reaping.CompareAndSwap(false, true) {
		s.tasks.start(func() {
			defer s.janitor.reaping.Store(false)
			_ = s.reap(s.tasks.ctx, expired)
		})
	}
}

// pruneOccasionally is called after each write.
func (s *Store) pruneOccasionally() {
	j := &s.janitor
	if rand.N(pruneOdds) != 0 {
		return
	}
	select {
	case j.pruning <- struct{}{}:
	default:
		return
	}
	if time.Since(j.prunedAt) < pruneInterval || !s.tasks.start(func() {
		defer func() { <-j.pruning }()
		_ = s.send(s.tasks.ctx, s.ops.Prune) // a later write tries again
		j.prunedAt = time.Now()
	}) {
		<-j.pruning
	}
}

// pruneGrace is how long Close waits for Prune, which a short-lived process would otherwise always cancel.
const pruneGrace = time.Second

func (s *Store) awaitPrune() {
	defer time.AfterFunc(pruneGrace, s.tasks.cancel).Stop()
	s.janitor.pruning <- struct{}{}
	s.janitor.prunedAt = time.Now()
	<-s.janitor.pruning
}
