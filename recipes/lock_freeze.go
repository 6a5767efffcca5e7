package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// This file decides whether a freeze blocks a caller. lock_park.go makes a blocked caller wait.

// freezable reports whether freezes apply to l. A job's lock is exempt, so that the job keeps a holder. That holder
// checks for a freeze before each run.
func (l *lockable) freezable() bool { return l.isLock() && l.kind != KindJob }

// isLock reports whether l is a lock, which may have its own path, and not another recipe's queue.
func (l *lockable) isLock() bool { return l.queue.Space == driver.SpaceLock || l.queue.Raw != "" }

func (l *lockable) freezeKey() freezeKey {
	return freezeKey{name: l.name, exactOnly: l.exactFreezeOnly || l.kind == KindElection}
}

// knownFreeze returns the freeze that covered l when the client last read the freezes, or nil. With recent, it
// disregards a read that is no longer valid.
func (l *lockable) knownFreeze(recent bool) *Freeze {
	r := l.client.freezes.latest.Load()
	if r == nil || !l.freezable() || l.override != "" || recent && !r.youngerThan(freezeValidity) {
		return nil
	}
	if f := r.table.find(l.freezeKey()); f != nil && (f.Until.IsZero() || r.timeLeft(f) > 0) {
		return f
	}
	return nil
}

// prepareFreezeCheck makes sure that the check before a grant will not add a round trip. Only a client's first
// acquisition waits for the read here, while its session opens.
func (l *lockable) prepareFreezeCheck(ctx context.Context) error {
	c := l.client
	switch {
	case !l.freezable():
		return nil
	case c.freezes.latest.Load() != nil:
		c.prefetchFreezes()
		return nil
	case c.overlapsFreezeReads():
		c.prefetchFreezes()
	}
	s, err := l.slot().session(ctx)
	s.done()
	if err == nil {
		err = c.awaitFirstFreezeRead(ctx) // after a failed read, the check before the grant retries
	}
	if err != nil {
		return fmt.Errorf("%s: %w", l.describe(), err)
	}
	return nil
}

// findFreeze returns the freeze that blocks the caller unless it has an override, or nil. It also returns the read on
// which the answer is based.
func (l *lockable) findFreeze(ctx context.Context) (*Freeze, *freezeRead, error) {
	r, err := l.client.freezesFor(ctx, l.freezeKey())
	if err != nil {
		return nil, nil, err
	}
	f, err := l.blockingFreeze(ctx, r.table)
	return f, r, err
}

// blockingFreeze returns the freeze in table that blocks the caller and ends last, or nil.
func (l *lockable) blockingFreeze(ctx context.Context, table freezeTable) (found *Freeze, err error) {
	for _, f := range table {
		if !f.covers(l.freezeKey()) || found != nil && !f.outlasts(*found) {
			continue
		}
		switch finishing, err := l.isFinishing(ctx, f); {
		case err != nil:
			return nil, err
		case !finishing:
			found = new(f)
		}
	}
	return found, nil
}

// isFinishing reports whether the caller holds another lock that f covers. Such a caller is let through, because it
// would otherwise keep that lock for the whole freeze, and block an override.
func (l *lockable) isFinishing(ctx context.Context, f Freeze) (bool, error) {
	sessions := slices.Clip(enclosingSessions(ctx))
	for h := enclosingHold(ctx); h != nil; h = h.outer {
		switch outer := h.lock; {
		case !outer.isLock(), outer.name == l.name, !f.covers(outer.freezeKey()), h.ctx.Err() != nil:
		case outer.client.store == l.client.store:
			return true, nil
		default: // only the store can tell whether another client has the same backend
			sessions = append(sessions, h.SessionID())
		}
	}
	if len(sessions) == 0 {
		return false, nil
	}
	locks, err := l.client.coveredLocks(ctx, f)
	return slices.ContainsFunc(locks, func(o Object) bool {
		return o.Name != l.name && slices.ContainsFunc(o.Holders(), func(e Entry) bool {
			return e.Session != "" && !e.IsEnding() && slices.Contains(sessions, e.OwnerID())
		})
	}), err
}

// skipsLocalQueue reports whether a known freeze blocks other callers of l, but not this one.
func (l *lockable) skipsLocalQueue(ctx context.Context) bool {
	if l.knownFreeze(false) == nil {
		return false
	}
	f, err := l.blockingFreeze(ctx, l.client.freezes.latest.Load().table)
	return f == nil && err == nil
}

// refuseIfFrozen returns a *HeldError if a freeze blocks the caller. It lets a call fail before it writes anything.
func (l *lockable) refuseIfFrozen(ctx context.Context) error {
	if !l.freezable() || l.override != "" {
		return nil
	}
	switch f, _, err := l.findFreeze(ctx); {
	case err != nil:
		return fmt.Errorf("%s: %w", l.describe(), err)
	case f != nil:
		return &HeldError{Name: l.name, Freeze: f}
	}
	return nil
}

// checkFreeze returns the freeze that keeps the entry from being granted, or nil. On error, it leaves the queue.
func (qe *queueEntry) checkFreeze(ctx context.Context) (f *Freeze, err error) {
	l := qe.lock
	if !l.freezable() || l.client.freezes.latest.Load().permits(l.freezeKey()) {
		return nil, nil
	}
	err = qe.keepWaiting(ctx, func(ctx context.Context) (_ bool, err error) {
		f, _, err = l.findFreeze(ctx)
		return err == nil, err
	})
	if held := (*HeldError)(nil); errors.As(err, &held) && held.Freeze == nil {
		return nil, fmt.Errorf("%s: %w", l.describe(),
			errdetail.Errorf(ErrUnavailable, "no reply to the request to check for a freeze: %w", ctx.Err()))
	}
	if err != nil {
		return nil, err
	}
	if f, err = l.applyOverride(ctx, f); err != nil {
		qe.leave()
	}
	return f, err
}

// checkUpgrade is like checkFreeze, for an entry that stays in the queue in any case.
func (l *lockable) checkUpgrade(ctx context.Context) error {
	if !l.freezable() || l.override == "" {
		return l.refuseIfFrozen(ctx)
	}
	f, _, err := l.findFreeze(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", l.describe(), err)
	}
	_, err = l.applyOverride(ctx, f)
	return err
}

// applyOverride returns f, which may be nil, unless the caller overrides it. It then writes the audit entry.
func (l *lockable) applyOverride(ctx context.Context, f *Freeze) (*Freeze, error) {
	if f == nil || l.override == "" {
		return f, nil
	}
	act := Act{Do: ActOverride, Kind: cmp.Or(l.kind, KindLock), Name: l.name, Before: f.String(), Reason: l.override, By: l.owner}
	if err := l.client.NoteAct(ctx, act); err != nil {
		return nil, fmt.Errorf("%s: override the freeze: %w", l.describe(), err)
	}
	return nil, nil
}
