package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A release first seals a hold, and then waits for the work that has announced itself. Work first announces itself,
// and then checks for a seal. Whatever the order of these steps, at least one side sees the other.

// A seal is stored in a hold that is ending. The hold can no longer be renewed, reused or attached to.
type seal struct {
	By    Owner  `json:"by"`
	Why   string `json:"why"`
	Grace int64  `json:"grace"` // as in a notice
	// Waits is set by Break. The owner may have work that is not attached, so only a release or the expiry ends the hold.
	Waits bool `json:"waits,omitempty"`
}

func (c *Client) newSeal(why string) *seal {
	return &seal{By: c.opts.Owner, Why: sanitize(why), Grace: c.opts.BreakGrace.Milliseconds()}
}

// notice returns the equivalent break notice.
func (s *seal) notice(key HoldKey) notice {
	return notice{Kind: noticeBreak, Lock: key.name, Entry: key.id, Owner: s.By, Why: s.Why, Grace: s.Grace}
}

// An attachedWork is an announcement of work that runs under a hold.
type attachedWork struct {
	owner  string
	ttl    time.Duration // how long the work can continue without contact to the store
	lapses bool          // the store does not expire the announcement, so it counts for ttl after the seal
}

// workTTL converts the stored TTL of an announcement. Older versions store none.
func workTTL(milliseconds int64) time.Duration {
	if milliseconds <= 0 {
		return defaultLeaseTTL
	}
	return time.Duration(min(milliseconds, MaxDetachedDuration.Milliseconds())) * time.Millisecond
}

// errBusy is the result of storedHold.removeIdle if the hold must be sealed first.
var errBusy = errors.New("work may be attached to the hold")

const releaseReason = "released while work was running under it"

func (s detachedHolds) release(ctx context.Context, key HoldKey) (released bool, err error) {
	if err := s.checkKey(key); err != nil {
		return false, err
	}
	exists, err := s.checkCallerOwns(ctx, key)
	if exists {
		released, err = s.removeSafely(ctx, key, releaseReason)
	}
	if err != nil {
		return false, fmt.Errorf("release lock %q: %w", key.name, err)
	}
	if released {
		s.client.recentLocks.released(key.name)
	}
	return released, nil
}

// sealForBreak keeps a hold from being renewed. If its release was interrupted, it completes that instead.
func (s detachedHolds) sealForBreak(ctx context.Context, key HoldKey, reason string) error {
	releasing := false
	_, err := s.change(ctx, key, func(ctx context.Context, e driver.Entry) error {
		meta, _ := decodeMeta(e.Value)
		if meta.Seal != nil {
			releasing = !meta.Seal.Waits
			return nil
		}
		meta.Seal = s.client.newSeal(reason)
		meta.Seal.Waits = true
		return s.stored(key).write(ctx, e, meta, MinDetachedDuration)
	})
	if releasing {
		_, err = s.removeSafely(ctx, key, reason)
	}
	return err
}

// removeSafely removes a hold once no work runs under it. It returns false if the hold had already ended.
func (s detachedHolds) removeSafely(ctx context.Context, key HoldKey, reason string) (removed bool, err error) {
	stored, busy, unconfirmed := s.stored(key), false, false
	removed, err = s.try(ctx, func(ctx context.Context) error {
		err := stored.removeIdle(ctx)
		if busy = errors.Is(err, errBusy); busy {
			return nil
		}
		unconfirmed = unconfirmed || err != nil && !errors.Is(err, driver.ErrGone) // this request may have removed the entry
		return err
	})
	if !busy || err != nil {
		return removed || unconfirmed, err
	}
	var sent *queueEntry
	var notify func(driver.Entry) error
	if key.queued { // for older versions, which ignore seals, and for the history
		notify = func(e driver.Entry) (err error) {
			n := s.client.newNotice(noticeBreak, key.name, key.id, reason)
			n.Grace, n.Target = s.client.opts.BreakGrace.Milliseconds(), describeTarget(RoleHolder, readEntry(e))
			sent, err = s.client.sendNotice(ctx, e, n)
			return err
		}
	}
	e, err := s.stopWork(ctx, key, s.client.newSeal(reason), notify)
	if sent != nil {
		defer sent.leave()
	}
	if e == nil || err != nil {
		return unconfirmed, err
	}
	_, err = s.try(ctx, func(ctx context.Context) error { return stored.remove(ctx, *e) }) // the work may have removed it
	return true, err
}

// stopWork seals a hold, and blocks until no work runs under it. It returns the hold's entry, or nil if the hold had already
// ended. If there is work, it first calls notify, which may be nil. It fails if neither the seal nor notify can tell the work to stop.
func (s detachedHolds) stopWork(ctx context.Context, key HoldKey, seal *seal, notify func(driver.Entry) error) (*driver.Entry, error) {
	stored := s.stored(key)
	var entry *driver.Entry
	var refusal error // neither a lack of space nor of write access may keep a lock held
	_, err := s.change(ctx, key, func(ctx context.Context, e driver.Entry) error {
		entry = &e
		meta, _ := decodeMeta(e.Value)
		if meta.Seal != nil || !stored.needsSeal(e, meta) {
			return nil
		}
		meta.Seal = seal
		err := stored.write(ctx, e, meta, MinDetachedDuration)
		if errors.Is(err, driver.ErrDenied) || errors.Is(err, driver.ErrRefused) {
			refusal, err = mapError(err), nil
		}
		return err
	})
	if entry == nil || err != nil {
		return nil, err
	}
	return entry, s.awaitWork(ctx, key, *entry, func() error {
		err := refusal
		if notify != nil {
			err = notify(*entry)
		}
		switch {
		case err == nil && notify != nil, ctx.Err() != nil:
			return err
		case refusal != nil, key.queued && !s.isSealed(ctx, key):
			return fmt.Errorf("cannot tell the work under the hold to stop, so stop it yourself, or break the lock without waiting: %w",
				cmp.Or(err, mapError(fmt.Errorf("%w: the backend is out of space", driver.ErrRefused))))
		case err != nil:
			s.client.warn(ctx, slog.LevelWarn, "cannot announce a release",
				fmt.Errorf("cannot notify the work under lock %q, which may notice the release later: %w", key.name, err))
		}
		return nil
	})
}

// isSealed returns false if a hold is known to have no seal. When it is out of space, etcd extends a hold but keeps its old value.
func (s detachedHolds) isSealed(ctx context.Context, key HoldKey) bool {
	sealed := true
	_, _ = s.change(ctx, key, func(_ context.Context, e driver.Entry) error { // awaitWork reports a lasting error
		meta, _ := decodeMeta(e.Value)
		sealed = meta.Seal != nil || !s.stored(key).needsSeal(e, meta)
		return nil
	})
	return sealed
}

// maxWorkPoll is the longest time between two checks of whether attached work has stopped.
const maxWorkPoll = 250 * time.Millisecond

// awaitWork blocks until no work runs under a hold that has just been sealed. If there is work, it calls found once.
func (s detachedHolds) awaitWork(ctx context.Context, key HoldKey, e driver.Entry, found func() error) error {
	sealed, reported := time.Now(), false
	for backoff, first := (retry.Backoff{Max: maxWorkPoll}), true; ; first = false {
		var work []attachedWork
		if _, err := s.try(ctx, func(ctx context.Context) (err error) {
			work, err = s.stored(key).work(ctx, e)
			return err
		}); err != nil {
			return err
		}
		if work = slices.DeleteFunc(work, func(w attachedWork) bool { return w.lapses && time.Since(sealed) > withDrift(w.ttl) }); len(work) == 0 {
			return nil
		}
		last := slices.MaxFunc(work, func(a, b attachedWork) int { return cmp.Compare(a.ttl, b.ttl) })
		if first {
			detach.AllowWait(ctx, 2*last.ttl) // a store ends a session late, above all after a failover
			if err := found(); err != nil {
				return err
			}
		}
		if !reported && time.Since(sealed) > s.client.opts.BreakGrace {
			reported = true
			detach.ReportWait(ctx, fmt.Sprintf("lock %q: waiting for the work of %s to stop; if that process is unreachable, this can take over %v",
				key.name, last.owner, last.ttl.Round(time.Second)))
		}
		if retry.Sleep(ctx, backoff.Next()) != nil {
			return errdetail.Errorf(ErrUnavailable, "the work of %s under the hold may still be running; try again: %w", last.owner, ctx.Err())
		}
	}
}

// keyOf returns the key of the hold that a listed entry stands for.
func (s detachedHolds) keyOf(e driver.Entry) HoldKey {
	// A lease client sees a queue's holder as a joint lease. Its key then makes checkKey explain the problem.
	queued := s.queues != nil && !e.Plain || strings.HasPrefix(e.ID, driver.JointLeasePrefix)
	return HoldKey{engine: s.client.Engine(), name: e.Queue.Name, id: e.ID, token: firstToken(e), queued: queued}
}

// beforeBreak is stopWork for any entry that is about to be broken. It returns the entry's latest known state.
func (s detachedHolds) beforeBreak(ctx context.Context, target driver.Entry, reason string, notified bool) (driver.Entry, error) {
	key := s.keyOf(target)
	// Any entry may have been detached while its owner had time to react, because not all drivers mark detachable ones.
	if target.Queue.Space != driver.SpaceLock || !notified && !isDetachable(target) && !readEntry(target).IsDetached() || s.checkKey(key) != nil {
		return target, nil
	}
	var notify func(driver.Entry) error
	if notified {
		notify = func(driver.Entry) error { return nil }
	}
	e, err := s.stopWork(ctx, key, s.client.newSeal(reason), notify)
	if e == nil {
		return target, err
	}
	e.Plain = target.Plain // only the bridge's listings set it
	return *e, err
}
