package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A syncer runs a key's rounds: it reads the record unless its copy is probably current, applies an update, and writes
// the result with compare-and-swap, starting over after a conflict.
//
// There is one round at a time, and only its goroutine uses the fields that are not atomic.
type syncer struct {
	b       *bucket
	id      string // identifies this process in the record; changes if the key is evicted
	replica replica
	pacer   pacer

	displaced bool    // another limiter has the key's register; see collision.go
	override  *Config // the settings that were Set for a displaced key's name, or nil

	seq         uint64        // the sequence number of the last update
	inDoubt     *attempt      // a write whose outcome is unknown
	outstanding atomic.Bool   // the record may list this process
	yield       bool          // the next write returns all tokens
	blind       bool          // the known record is only assumed to be absent
	lostRace    bool          // in the current round, another process wrote at the same time
	oneShot     bool          // the limiter is discarded after one decision, so it could not use or return a lease
	deleted     atomic.Uint64 // the last version that the cleaner deleted
	roundStart  time.Time     // the start of the current round
	roundTime   time.Duration // the average duration of a round
}

const (
	// The backoff after a conflict.
	minConflictBackoff = 2 * time.Millisecond
	maxConflictBackoff = 128 * time.Millisecond
	// maxContention is how long a round may last while other processes keep writing first, unless its timeout is longer.
	maxContention = 5 * time.Second
)

// A patience specifies how a round treats a store that does not answer.
type patience struct {
	// timeout, unless it is 0, bounds the time without progress. A conflict counts as progress: the store is reachable, and
	// failing would refuse calls for which there are tokens.
	timeout time.Duration
	// retryReads makes a read that fails at once, as it can during an election, use up the timeout too. Writes always do.
	retryReads bool
}

// run performs a task and returns when it is committed.
func (s *syncer) run(ctx context.Context, task task, p patience) error {
	if task == takeTokens {
		_ = retry.Sleep(ctx, s.pacer.pause(time.Now())) // the attempt reports the context's error
	}
	s.roundStart, s.replica.conflict, s.lostRace = time.Now(), nil, false
	defer func() { s.outstanding.Store(s.listed() || s.inDoubt != nil) }()
	backoff := retry.Backoff{Initial: minConflictBackoff, Max: maxConflictBackoff}
	for conflicts := 0; ; conflicts++ {
		began := time.Now()
		err := s.try(ctx, task, p, conflicts > 0 || task == resizeLease)
		if !isUnanswered(err) && ctx.Err() == nil && task != releaseLease { // a release may send no request
			s.b.l.contact.recordReply()
		}
		switch {
		case err == nil:
			s.roundTime += (time.Since(s.roundStart) - s.roundTime) / 4
			return nil
		case !isConflict(err) || ctx.Err() != nil || p.timeout > 0 && time.Since(s.roundStart) > max(p.timeout, maxContention):
			return fmt.Errorf("limiter %q: %w", s.b.name, err)
		}
		switch took := time.Since(began); {
		case conflicts < surgeRetries && s.joinSurge(took):
			s.replica.conflict = nil
			_ = retry.Sleep(ctx, surgeDelay(took)) // the next attempt reports the context's error
		case conflicts == 0 && s.replica.conflict != nil:
		// Retry at once with the version that the conflict returned, but only once, or other processes would starve.
		default:
			s.replica.conflict = nil
			backoff.Wait(ctx)
		}
	}
}

// try reads and writes until the task is done, another process writes first, or the timeout passes.
func (s *syncer) try(ctx context.Context, task task, p patience, mustRead bool) error {
	if p.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.timeout)
		defer cancel()
	}
	if s.unfamiliar() {
		if err := s.b.l.enterNewKey(ctx, p.timeout); err != nil {
			return err
		}
		defer s.b.l.leaveNewKey()
	}
	backoff := retry.Backoff{Initial: minConflictBackoff, Max: maxConflictBackoff}
	var failure error // of the last request; a request that ctx interrupts reports only the timeout
	blind := !mustRead && task == takeTokens && s.expectsNoRecord()
	for fresh := !blind && (mustRead || !s.replica.soleWriter || s.displaced); ; fresh, blind = true, false {
		if fresh {
			switch err := s.read(ctx, task); {
			case p.retryReads && isUnanswered(err) && ctx.Err() == nil:
				failure = err
				backoff.Wait(ctx)
				continue
			case err != nil:
				return withCause(ctx, err, failure)
			}
		}
		var err error
		if blind {
			err = s.createBlind(ctx)
		} else {
			err = s.write(ctx, task, fresh)
			s.lostRace = s.lostRace || fresh && isConflict(err)
		}
		switch {
		case errors.Is(err, errStale):
		case errors.Is(err, driver.ErrDenied):
			s.noteSettings()
			return err
		case err == nil || isConflict(err) || !isTemporary(err) || errors.Is(err, driver.ErrRefused):
			return err
		case ctx.Err() != nil:
			return withCause(ctx, err, failure)
		default:
			failure = err
			backoff.Wait(ctx)
		}
	}
}

// withCause adds the failure that was being retried, if any, to the error of a request that ctx has interrupted.
func withCause(ctx context.Context, err, failure error) error {
	if failure == nil || ctx.Err() == nil {
		return err
	}
	return fmt.Errorf("%w; the last retry failed: %w", failure, err)
}

// errStale means that an attempt must be computed again from a new read.
var errStale = errors.New("the record must be read first")

func (s *syncer) read(ctx context.Context, task task) error {
	b, unfamiliar := s.b, s.unfamiliar()
	var err error
	if b.key == "" {
		err = s.replica.read(ctx, b.initialConfig)
	} else {
		err = s.readKey(ctx)
	}
	if err != nil {
		return err
	}
	s.resolveLostWrite()
	if b.key == "" {
		return nil
	}
	exists := s.replica.known.Version != 0
	if unfamiliar {
		b.l.keysExist.Store(exists)
	}
	if !exists && task != releaseLease {
		return b.l.cleaner.checkRoom()
	}
	if b.l.base.view.Load().known {
		return nil
	}
	_, err = b.l.base.loadConfig(ctx)
	if errors.Is(err, ErrUnset) && s.replica.known.Value.Own {
		return nil // only this key has a limit
	}
	return err
}

// resolveLostWrite applies a write whose reply was lost, if the record shows that it succeeded.
func (s *syncer) resolveLostWrite() {
	sent, current := s.inDoubt, &s.replica.known.Value
	s.inDoubt = nil
	if sent != nil && current.born() == sent.record.born() && current.includes(sent.update) && !s.overdue(sent) {
		s.applyWritten(sent)
	}
}

// write performs the task on the known record. fresh reports whether the record was just read.
func (s *syncer) write(ctx context.Context, task task, fresh bool) error {
	b := s.b
	next := s.replica.known.Value.clone()
	if b.key == "" {
		b.l.claim(next)
		b.l.insist(next)
	} else {
		next.Parent = b.l.name
		s.followOverride(next)
		b.l.inherit(next)
	}
	if task == releaseLease {
		return s.release(ctx, next)
	}
	return s.serve(ctx, next, task == resizeLease, fresh)
}

// serve decides the pending calls, and takes tokens for waiters and for the lease.
func (s *syncer) serve(ctx context.Context, next *record, resize, fresh bool) error {
	r := &s.replica
	u, calls := s.buildUpdate(next, resize)
	if !r.ageKnown && r.needsStoreTime() {
		// A refusal needs no write, and so no confirmation of the wall clock.
		trial := *r
		trial.estimateAge()
		if a := trial.compute(next.clone(), u, calls); !s.needsWrite(a) {
			s.applyUnwritten(a)
			return nil
		}
		if err := r.learnStoreTime(ctx); err != nil {
			return err
		}
		r.now()
	}
	if !r.ageKnown {
		r.estimateAge()
	}
	a := r.compute(next, u, calls)
	switch wait := s.postponement(a); {
	case wait > 0:
		if err := retry.Sleep(ctx, wait); err != nil {
			return err
		}
		return errStale
	case s.needsWrite(a):
		return s.commit(ctx, a)
	case !fresh:
		return errStale
	}
	s.applyUnwritten(a)
	return nil
}

// release returns all unspent tokens and reports the counters.
func (s *syncer) release(ctx context.Context, next *record) error {
	b, r := s.b, &s.replica
	b.tokens.expire(r.now())
	b.tokens.returnAll()
	b.usage.lastFree = 0
	u := s.buildReport()
	if r.known.Version == 0 || !r.ageKnown || !s.listed() && u.denied+u.shadowDenied+u.admitted == 0 {
		b.shadowDenied.Add(-u.shadowDenied)
		b.denied.Add(-u.denied) // counters alone don't justify recreating a record or learning the store's time
		return nil
	}
	return s.commit(ctx, r.compute(next, u, nil))
}

// listed reports whether the record has an entry for this process.
func (s *syncer) listed() bool { return s.replica.known.Value.Procs[s.id].Seq != 0 }

// commit writes an attempt and applies its result.
func (s *syncer) commit(ctx context.Context, a *attempt) error {
	a.blind = s.blind
	began := time.Now()
	err := s.replica.replace(ctx, a.record, a.moment)
	switch {
	case err == nil && s.overdue(a):
		return s.retract(ctx)
	case err == nil:
		if a.record.Mode == Exact {
			s.pacer.wrote(began, time.Now())
		}
		s.applyWritten(a)
	case isConflict(err):
		s.pacer.conflictAt = time.Now()
	default:
		s.inDoubt = a // it may have been applied
	}
	return err
}

// isConflict reports whether a write failed only because another process wrote first.
func isConflict(err error) bool {
	return errors.Is(err, recipes.ErrConflict) && !errors.Is(err, recipes.ErrUnavailable) && !errors.Is(err, errForeign)
}

// isTemporary reports whether a failed round may succeed if it is retried.
func isTemporary(err error) bool {
	return isConflict(err) || !errors.Is(err, errForeign) && (errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded))
}
