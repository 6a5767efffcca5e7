package txstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// There is no daemon, so clients do the housekeeping: those that see an expired session remove it, and those that write
// prune the log and the released leases. A task that fails does not keep the others from running.

const (
	// pruneOdds is the average number of writes per attempt to prune. With a counter, short-lived processes would never
	// prune.
	pruneOdds = 32
	// pruneInterval is the shortest time between a client's attempts.
	pruneInterval = 5 * time.Second

	sweepAge      = time.Hour              // how long the record of a released lease is kept
	sweepBudget   = 100 * time.Millisecond // how long one attempt may keep starting batches
	sweepInterval = 10 * time.Minute       // the pause after a complete pass, or after a failure
	warnInterval  = 10 * time.Minute       // the shortest time between two warnings about one task
)

// A janitor is the state of a Store's housekeeping.
type janitor struct {
	warn     func(context.Context, error)
	warnedAt sync.Map // by task
	reaping  atomic.Bool
	// pruning is full while Prune runs, and guards the fields below. A mutex would stop the clock of testing/synctest.
	pruning  chan struct{}
	prunedAt time.Time
	sweptAt  time.Time
	cursor   string // of the current pass over the leases
}

// errStuck marks the error of a housekeeping task that keeps failing although the backend responds.
var errStuck = errors.New("housekeeping failed")

// attempt runs a housekeeping task, and warns if it is stuck. Outages are reported elsewhere.
func (s *Store) attempt(ctx context.Context, task string, run func() error) (err error) {
	for range 2 {
		if err = run(); err == nil || !s.responds(ctx) {
			return err
		}
	}
	err = fmt.Errorf("%w: cannot %s: %w", errStuck, task, err)
	if last, ok := s.janitor.warnedAt.Load(task); !ok || time.Since(last.(time.Time)) > warnInterval {
		s.janitor.warnedAt.Store(task, time.Now())
		s.janitor.warn(s.tasks.Context(), err)
	}
	return err
}

// reap removes expired sessions and their entries, except for guarded ones. A stuck session is an error only if one of
// rows belongs to it.
func (s *Store) reap(ctx context.Context, expired []string, rows ...Row) (stuck error) {
	for _, id := range expired {
		var refusal error // normal for a client that may only read
		err := s.attempt(ctx, "remove an expired session, so its locks stay held", func() error {
			_, err := s.endSession(ctx, id, true)
			if errors.Is(err, driver.ErrDenied) || errors.Is(err, driver.ErrRefused) {
				refusal, err = err, nil
			}
			return err
		})
		switch err = cmp.Or(refusal, err); {
		case err == nil:
		case !errors.Is(err, errStuck):
			return err
		case slices.ContainsFunc(rows, func(row Row) bool { return row.Session == id }):
			stuck = err
		}
	}
	return stuck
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
		s.tasks.Go(func() {
			defer s.janitor.reaping.Store(false)
			_ = s.reap(s.tasks.Context(), expired)
		})
	}
}

// pruneOccasionally is called after each request that made n changes.
func (s *Store) pruneOccasionally(n int) {
	j := &s.janitor
	if rand.N(pruneOdds) >= n {
		return
	}
	select {
	case j.pruning <- struct{}{}:
	default:
		return
	}
	if time.Since(j.prunedAt) < pruneInterval || !s.tasks.Go(func() {
		defer func() { <-j.pruning }()
		ctx := s.tasks.Context()
		_ = s.attempt(ctx, "prune the change log", func() error { return s.send(ctx, s.ops.Prune) }) // a later write tries again
		s.sweep(ctx)
		j.prunedAt = time.Now()
	}) {
		<-j.pruning
	}
}

// sweep continues the pass that deletes the records of released leases.
func (s *Store) sweep(ctx context.Context) {
	j := &s.janitor
	pruner, ok := s.backend.Leaser.(driver.Pruner)
	if !ok || time.Since(j.sweptAt) < sweepInterval {
		return
	}
	for start := time.Now(); time.Since(start) < sweepBudget; {
		var batch driver.Pruned
		err := s.attempt(ctx, "prune the rows of released locks", func() error {
			return s.send(ctx, func(ctx context.Context) (err error) {
				batch, err = pruner.Prune(ctx, driver.PruneRequest{Cursor: j.cursor, Unused: sweepAge, OnlyIfLarge: true})
				return err
			})
		})
		j.cursor = batch.Next
		if err != nil || j.cursor == "" {
			j.sweptAt = time.Now()
			return
		}
	}
}

// pruneGrace is how long Close waits for Prune, which a short-lived process would otherwise always cancel.
const pruneGrace = time.Second

func (s *Store) awaitPrune() {
	defer time.AfterFunc(pruneGrace, s.tasks.Stop).Stop()
	s.janitor.pruning <- struct{}{}
	s.janitor.prunedAt = time.Now()
	<-s.janitor.pruning
}
