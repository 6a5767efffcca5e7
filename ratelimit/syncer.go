package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes"
)

// A syncer runs a key's rounds: it reads the record unless its copy is probably current, applies a take, and writes the
// result with compare-and-swap, starting over after a conflict.
//
// There is one round at a time, and only its goroutine uses the fields that are not atomic.
type syncer struct {
	b       *bucket
	id      string // of this process in the record; a key that was evicted gets a new one
	replica replica

	seq         uint64        // of the last take
	sent        *attempt      // a write whose outcome is unknown
	outstanding atomic.Bool   // the record may list this process
	yield       bool          // the next write returns all tokens
	begun       time.Time     // the start of the current round
	trip        time.Duration // the average duration of a round
}

const (
	// The backoff after a conflict.
	firstPause = 2 * time.Millisecond
	lastPause  = 128 * time.Millisecond
	// contendedTimeouts is how many timeouts a round may last while other processes keep writing first.
	contendedTimeouts = 20
)

// round performs a task and returns when it is committed. timeout, unless it is 0, bounds the time without progress. A
// conflict is progress: the store is reachable, and giving up would refuse calls for which there are tokens.
func (s *syncer) round(ctx context.Context, task task, timeout time.Duration) error {
	s.begun, s.replica.conflict = time.Now(), nil
	defer func() { s.outstanding.Store(s.listed() || s.sent != nil) }()
	backoff := retry.Backoff{First: firstPause, Last: lastPause}
	for conflicts := 0; ; conflicts++ {
		err := s.try(ctx, task, timeout, conflicts > 0 || task == refit)
		switch {
		case err == nil:
			s.trip += (time.Since(s.begun) - s.trip) / 4
			return nil
		case !contended(err) || ctx.Err() != nil || timeout > 0 && time.Since(s.begun) > contendedTimeouts*timeout:
			return fmt.Errorf("limiter %q: %w", s.b.name, err)
		}
		// Retry at once if the conflict returned the current version, but only once, or other processes would starve.
		if conflicts > 0 || s.replica.conflict == nil {
			s.replica.conflict = nil
			backoff.Pause(ctx)
		}
	}
}

// try reads and writes until the task is done, another process writes first, or the timeout passes.
func (s *syncer) try(ctx context.Context, task task, timeout time.Duration, mustRead bool) error {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	backoff := retry.Backoff{First: firstPause, Last: lastPause}
	for fresh := mustRead || !s.replica.alone; ; fresh = true {
		if fresh {
			if err := s.read(ctx); err != nil {
				return err
			}
		}
		switch err := s.write(ctx, task, fresh); {
		case errors.Is(err, errStale):
		case err == nil || contended(err) || !temporary(err) || ctx.Err() != nil:
			return err
		default:
			backoff.Pause(ctx)
		}
	}
}

// errStale means that an attempt must be computed again from a new read.
var errStale = errors.New("the record must be read first")

func (s *syncer) read(ctx context.Context) error {
	b := s.b
	if err := s.replica.read(ctx, b.firstConfig); err != nil {
		return err
	}
	s.settle()
	if b.key == "" || b.l.base.view.Load().known {
		return nil
	}
	_, err := b.l.base.readConfig(ctx)
	if errors.Is(err, ErrUnset) && s.replica.known.Value.Own {
		return nil // only this key has a limit
	}
	return err
}

// settle adopts a write whose reply was lost, if the record shows that it was applied.
func (s *syncer) settle() {
	sent, now := s.sent, &s.replica.known.Value
	s.sent = nil
	if sent != nil && now.Born == sent.record.Born && now.has(sent.take) {
		s.adopt(sent)
	}
}

// write performs the task on the known record. fresh reports whether that was just read.
func (s *syncer) write(ctx context.Context, task task, fresh bool) error {
	b := s.b
	next := s.replica.known.Value.clone()
	if b.key != "" {
		next.Of = b.l.name
		if base := b.l.base.view.Load(); !next.Own && base.known && base.config != next.Config {
			next.configure(base.config, false)
		}
	}
	switch task {
	case removeRecord:
		return s.remove(ctx, next)
	case giveBack:
		return s.leave(ctx, next)
	default:
		return s.serve(ctx, next, task == refit, fresh)
	}
}

// serve decides the pending calls, and takes tokens for waiters and for the lease.
func (s *syncer) serve(ctx context.Context, next *record, refit, fresh bool) error {
	r := &s.replica
	t, calls := s.request(next, refit)
	if !r.met && r.needsStoreTime() {
		// A refusal needs no write, and so no confirmation of the wall clock.
		trial := *r
		trial.meet()
		if a := trial.compute(next.clone(), t, calls); !s.changes(a) {
			s.conclude(a)
			return nil
		}
		if err := r.learnStoreTime(ctx); err != nil {
			return err
		}
		r.now()
	}
	if !r.met {
		r.meet()
	}
	a := r.compute(next, t, calls)
	switch wait := s.postponement(a); {
	case wait > 0:
		if err := retry.Sleep(ctx, wait); err != nil {
			return err
		}
		return errStale
	case s.changes(a):
		return s.commit(ctx, a)
	case !fresh:
		return errStale
	}
	s.conclude(a)
	return nil
}

// leave returns all unspent tokens and reports the counters.
func (s *syncer) leave(ctx context.Context, next *record) error {
	b, r := s.b, &s.replica
	b.tokens.expire(r.now())
	b.tokens.keepNone()
	b.usage.had = 0
	t := s.report()
	if r.known.Version == 0 || !r.met || !s.listed() && t.denied+t.admitted == 0 {
		b.denied.Add(-t.denied) // counters alone don't justify recreating a record or learning the store's time
		return nil
	}
	return s.commit(ctx, r.compute(next, t, nil))
}

// remove deletes a key's record if it is equivalent to a new one. Otherwise it updates the view, from which
// bucket.tend schedules the next attempt.
func (s *syncer) remove(ctx context.Context, next *record) error {
	b, r := s.b, &s.replica
	used, moment := b.used(), r.now()
	r.align(next)
	to := r.clock.at(moment, next)
	next.expire(to)
	next.advance(to)
	if r.known.Version != 0 && !next.Own {
		if !next.whole() {
			b.saw(next, b.view.Load().share, moment, s.trip)
			return nil
		}
		if err := r.remove(ctx); err != nil {
			return err
		}
	}
	b.prunedAfter.Store(used + 1)
	return nil
}

// listed reports whether the record has an entry for this process.
func (s *syncer) listed() bool { return s.replica.known.Value.Procs[s.id].Seq != 0 }

// commit writes an attempt and adopts its result.
func (s *syncer) commit(ctx context.Context, a *attempt) error {
	err := s.replica.replace(ctx, a.record, a.moment)
	if err == nil {
		s.adopt(a)
	} else if !contended(err) {
		s.sent = a // it may have been applied
	}
	return err
}

// contended reports whether a write failed only because another process wrote first.
func contended(err error) bool {
	return errors.Is(err, recipes.ErrConflict) && !errors.Is(err, recipes.ErrUnavailable) && !errors.Is(err, errForeign)
}

// temporary reports whether a round may succeed when it is repeated.
func temporary(err error) bool {
	return contended(err) || !errors.Is(err, errForeign) && (errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded))
}
