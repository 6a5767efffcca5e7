package ratelimit

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
)

// A key that is probably new is written blind: without reading it first. If the key exists after all, the conflict
// returns its record, so a wrong guess costs no more requests than a read.
//
// A blind write claims that the budget was full when the write was computed, but the store only confirms that the key
// was absent when the write arrived. In between, another process may have deleted the key. The claim is true nonetheless,
// because a record is deleted only after it has been pristine for minPristineTime, and a slower write is not used.

// minPristineTime is how long a record must have been pristine before it is deleted.
const minPristineTime = time.Second

// maxNewKeyRounds limits the concurrent rounds for unfamiliar keys. A flood of them could otherwise make the store so slow
// that every round times out, including those of other keys.
const maxNewKeyRounds = 64

// enterNewKey waits until a round for an unfamiliar key may start. It gives up once too little of timeout is left to
// finish, unless timeout is 0. If it returns nil, the caller must call leaveNewKey.
func (l *Limiter) enterNewKey(ctx context.Context, timeout time.Duration) error {
	select {
	case l.newKeyRounds <- struct{}{}:
		return nil
	default:
	}
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout-min(timeout/3, maxBriefTimeout))
		defer cancel()
	}
	select {
	case l.newKeyRounds <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errdetail.Errorf(recipes.ErrUnavailable, "new keys arrive faster than the backend answers: %w", ctx.Err())
	}
}

func (l *Limiter) leaveNewKey() { <-l.newKeyRounds }

// unfamiliar reports whether the bucket is a key of whose record the process knows nothing.
func (s *syncer) unfamiliar() bool {
	return s.b.key != "" && !s.replica.known.Known() && s.inDoubt == nil && !s.b.l.cleaner.has(s.replica.storedKey)
}

// expectsNoRecord reports whether to write the key blind. A strict limiter never does, because older releases delete
// records without waiting for minPristineTime, which can add as many tokens as a clock error of one round trip.
func (s *syncer) expectsNoRecord() bool {
	l, version := s.b.l, s.replica.known.Version
	if s.b.key == "" || l.opts.Strict || s.inDoubt != nil {
		return false
	}
	absent := version != 0 && version == s.deleted.Load() || s.unfamiliar() && !l.keysExist.Load()
	return absent && l.hasRecentConfig() && l.cleaner.checkRoom() == nil
}

// createBlind serves the key's callers from a new record.
func (s *syncer) createBlind(ctx context.Context) error {
	r := &s.replica
	before := *r
	s.blind = true
	err := r.accept(ctx, r.reg.Empty(), r.now(), s.b.initialConfig)
	if err == nil {
		err = s.write(ctx, takeTokens, true)
	}
	s.blind = false
	if err != nil { // the assumption was no observation, and would make an older record look like clock skew
		before.conflict, before.conflictAt, before.soleWriter = r.conflict, r.conflictAt, false
		*r = before
		s.deleted.Store(0)
		return err
	}
	r.soleWriter = true
	return nil
}

// overdue reports whether an attempt was written blind, and confirmed too late for its tokens to be spent.
func (s *syncer) overdue(a *attempt) bool {
	return a.blind && s.b.l.now()-a.moment >= int64(minPristineTime)
}

// retract deletes the record that an overdue write has created, so that the round can start over. If another process has
// written since, the write's tokens are forfeited.
func (s *syncer) retract(ctx context.Context) error {
	if err := s.replica.known.Delete(ctx); err != nil {
		return err
	}
	return errStale
}
