package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The ID of a detached hold is part of its entry from the start of the wait. Two calls with one ID are twins: the first
// attempt of a step can still be running when its retry starts.

// FindDetached returns the detached hold that was acquired with the given DetachedOptions.ID, on any of the named
// locks. It returns [ErrLost] if there is none, and otherwise retries and fails as [Client.RenewDetached] does.
func (c *Client) FindDetached(ctx context.Context, id string, names ...string) (DetachedHold, error) {
	return c.detachedHolds().findByID(ctx, id, names)
}

// FindDetached is like [Client.FindDetached].
func (c *leaseCore) FindDetached(ctx context.Context, id string, names ...string) (DetachedHold, error) {
	return c.detachedHolds().findByID(ctx, id, names)
}

func checkHoldID(id string) error {
	problem := textProblem(id, maxText)
	if strings.TrimSpace(id) == "" {
		problem = "is empty"
	}
	if problem != "" {
		return &InvalidError{Field: "ID", Problem: problem}
	}
	return nil
}

func (s detachedHolds) checkLookup(id string, names []string) error {
	if err := s.checkNames(names); err != nil {
		return err
	}
	return checkHoldID(id)
}

// holdWithID returns the hold that e stands for, if it is detached and has the given ID.
func (s detachedHolds) holdWithID(e driver.Entry, id string) (hold DetachedHold, ok bool) {
	meta, _ := decodeMeta(e.Value)
	if meta.HoldID != id || meta.Expires.IsZero() {
		return hold, false
	}
	return DetachedHold{Key: s.keyOf(e), Expires: meta.Expires}, true
}

// frontOf returns the scope of the first entry of a lock's queue.
func frontOf(name string) driver.Scope {
	return driver.Scope{Space: driver.SpaceLock, Name: name, First: true}
}

// firstWithID returns the first entry of a lock's queue if it has the given ID, and otherwise nil.
func (s detachedHolds) firstWithID(ctx context.Context, id, name string) (*driver.Entry, error) {
	entries, err := s.list(ctx, frontOf(name))
	if len(entries) == 0 || readEntry(entries[0]).HoldID() != id {
		return nil, err
	}
	return &entries[0], nil
}

func (s detachedHolds) findByID(ctx context.Context, id string, names []string) (DetachedHold, error) {
	if err := s.checkLookup(id, names); err != nil {
		return DetachedHold{}, err
	}
	e, _, err := s.findEntryByID(ctx, id, names)
	if err != nil {
		return DetachedHold{}, err
	}
	hold, _ := s.holdWithID(e, id)
	return hold, nil
}

// findEntryByID returns the entry of the hold with the given ID, or ErrLost. In that case, free reports whether all of the
// queues are empty.
func (s detachedHolds) findEntryByID(ctx context.Context, id string, names []string) (_ driver.Entry, free bool, _ error) {
	free = true
	for _, name := range names {
		front, err := s.list(ctx, frontOf(name))
		switch {
		case err != nil:
			return driver.Entry{}, false, err
		case len(front) == 0:
			continue
		}
		if _, ok := s.holdWithID(front[0], id); ok {
			return front[0], false, nil
		}
		free = false
	}
	return driver.Entry{}, free, &LostError{Name: names[0], Reason: LostUnknown}
}

// errTwin ends an attempt because a twin has acquired a lock.
var errTwin = errors.New("another call with the same ID has acquired the lock")

// acquireOnce acquires a lock unless a twin does.
func (s detachedHolds) acquireOnce(ctx context.Context, r *detachedRequest, lock Locker[*Hold]) (DetachedHold, error) {
	for backoff, evictions := (retry.Backoff{}), 0; ; backoff.Wait(ctx) {
		if hold, err := s.reuse(ctx, r); !errors.Is(err, ErrLost) || errors.Is(err, detach.ErrBrokenID) {
			return hold, err
		}
		if !r.seenFree && !r.Try {
			r.canceled.begin(ctx, true)
		}
		waitCtx, stop := s.abortOnTwin(ctx, r)
		h, err := s.lock(waitCtx, r, lock)
		stop()
		if err == nil {
			if err = s.checkGrant(ctx, r, h); err == nil {
				hold, err := s.detachOrRelease(ctx, h, r.duration)
				evictions++
				if !mayBeEviction(err) || evictions == enterAttempts || ctx.Err() != nil {
					return hold, err
				}
				if err := s.checkEvictedByTwin(ctx, r, err); err != nil {
					return hold, err
				}
				continue
			}
			discard(h)
		} else if r.Try && errors.Is(err, ErrHeld) && s.awaitTwin(ctx, r) {
			continue
		}
		if ctx.Err() != nil || !errors.Is(err, errTwin) && !errors.Is(context.Cause(waitCtx), errTwin) {
			if errors.Is(err, errTwin) {
				err = &HeldError{Name: h.Name(), Err: ctx.Err()}
			}
			return DetachedHold{}, err
		}
	}
}

// checkGrant returns nil if the caller may detach h.
func (s detachedHolds) checkGrant(ctx context.Context, r *detachedRequest, h *Hold) error {
	if err := s.checkTwins(ctx, r, h); err != nil {
		return err
	}
	if r.isOverdue() {
		return errOverdue
	}
	return r.canceled.confirm(ctx)
}

// twinPollInterval is how often a waiter checks one of its locks for a twin. Watches would make each waiter of a pool read
// every entry of every member. The waiters of a client share the reads, because a server can have thousands.
const twinPollInterval = time.Second

// abortOnTwin returns a context that is canceled with errTwin once a twin has detached a hold. The caller must call stop.
func (s detachedHolds) abortOnTwin(ctx context.Context, r *detachedRequest) (_ context.Context, stop func()) {
	ctx, abort := context.WithCancelCause(ctx)
	c, polls, stalls := s.client, 0, &stalledTwins{}
	stopPolls := lifetime.Repeat(ctx, twinPollInterval, func(ctx context.Context) (time.Duration, bool) { // the caller has just checked
		name := r.names[polls%len(r.names)]
		polls++
		front, _ := readRecent(ctx, c, &c.shared.listings, name, twinPollInterval/2, func(ctx context.Context) ([]driver.Entry, error) {
			return c.list(ctx, frontOf(name)) // the wait itself reports errors
		})
		if len(front) > 0 {
			if _, ok := s.holdWithID(front[0], r.ID); ok {
				abort(errTwin)
			} else {
				stalls.examine(ctx, c, r, front[0])
			}
		}
		return twinPollInterval, true
	})
	return ctx, func() {
		abort(nil)
		stopPolls()
	}
}

// stalledTwins has the IDs of the entries that a call is examining.
type stalledTwins struct{ examined sync.Map }

// examine evicts a twin that stays first in its queue and does not answer a probe. Its process has most likely died, and the
// caller would wait for its session to expire. Time alone proves nothing, because a twin can need a dozen requests to move on.
// It runs in the background until ctx is done. After an error, the entry ends with its session.
func (s *stalledTwins) examine(ctx context.Context, c *Client, r *detachedRequest, front driver.Entry) {
	if r.slot == nil || c.store.finder == nil || readEntry(front).HoldID() != r.ID || isDetachedWaiter(front) || r.slot.live().owns(front) {
		return
	}
	if _, busy := s.examined.LoadOrStore(front.ID, nil); busy {
		return
	}
	c.spawn(func() {
		defer s.examined.Delete(front.ID)
		if retry.Sleep(ctx, c.opts.BreakGrace/4) != nil { // most twins move on sooner, and a probe costs two commits
			return
		}
		if responded, err := c.Probe(ctx, front.Queue.Name, readEntry(front)); err == nil && !responded {
			c.evictTwin(ctx, front)
		}
	})
}

// evictTwin removes the entry of a twin. No work can have started under it, and the removal fails if the twin has detached the
// hold. It also fails while the twin's inbox has a probe, so evictTwin outlasts those that other calls have sent.
func (c *Client) evictTwin(ctx context.Context, twin driver.Entry) {
	ctx, cancel := context.WithTimeout(ctx, 2*c.opts.BreakGrace)
	defer cancel()
	for backoff := (retry.Backoff{Initial: time.Millisecond, Max: maxWorkPoll}); ctx.Err() == nil; backoff.Wait(ctx) {
		if !errors.Is(c.store.finder.RemoveIdle(ctx, twin), driver.ErrConflict) {
			return
		}
	}
}

// mayBeEviction reports whether a granted entry may have been lost because a twin took its process for dead. The caller then
// tries again, and normally reuses the twin's hold. A break names its operator, and is final.
func mayBeEviction(err error) bool {
	lost, ok := errors.AsType[*LostError](err)
	return ok && (lost.Reason == LostSession || lost.Reason == LostUnknown || lost.Reason == LostBroken && lost.By == Owner{})
}

// checkEvictedByTwin returns nil if the caller may try again after the given loss. That requires a twin, because the entry may
// also have been detached and then released.
func (s detachedHolds) checkEvictedByTwin(ctx context.Context, r *detachedRequest, lost error) error {
	limited, cancel := context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
	defer cancel()
	holds, waiters, _ := (&idSearch{holds: s, id: r.ID, names: r.names}).find(limited) // after an error, the loss is reported
	if len(holds)+len(waiters) > 0 {
		lost = nil
	}
	return cmp.Or(r.canceled.explain(ctx, errEntryRemoved), lost)
}

// awaitTwin reports whether a twin has detached a hold or given up a lock. It waits briefly for one that is about to.
func (s detachedHolds) awaitTwin(ctx context.Context, r *detachedRequest) bool {
	ctx, cancel := context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
	defer cancel()
	stalls := &stalledTwins{}
	for backoff, waited := (retry.Backoff{Initial: time.Millisecond, Max: maxWorkPoll}), false; ctx.Err() == nil; waited = true {
		pending := false
		for _, name := range r.names {
			switch twin, err := s.firstWithID(ctx, r.ID, name); {
			case err != nil: // the caller already has an error to return
				return false
			case twin == nil, isDetachedWaiter(*twin):
			case readEntry(*twin).IsDetached():
				return true
			default:
				pending = true
				stalls.examine(ctx, s.client, r, *twin)
			}
		}
		if !pending {
			return waited
		}
		backoff.Wait(ctx)
	}
	return false
}

// reuse extends and returns the hold of an earlier call. It returns ErrLost if there is none.
func (s detachedHolds) reuse(ctx context.Context, r *detachedRequest) (DetachedHold, error) {
	limited := ctx
	if r.Try {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
		defer cancel()
	}
	e, free, err := s.findEntryByID(limited, r.ID, r.names)
	r.seenFree = free
	if err != nil {
		return DetachedHold{}, err
	}
	x := &extension{key: s.keyOf(e), duration: r.duration}
	if err := s.checkKey(x.key); err != nil {
		return DetachedHold{}, err
	}
	// Another number would run without having been admitted.
	if meta, _ := decodeMeta(e.Value); r.Build != 0 && meta.Build != r.Build && meta.Seal == nil {
		return DetachedHold{}, fmt.Errorf("lock %q: %w: the hold with this ID was not acquired as build %d; release it first", e.Queue.Name, ErrConflict, r.Build)
	}
	hold, err := s.extend(limited, x)
	if x.seal != nil && x.seal.Waits { // the earlier call may still rely on the hold
		return DetachedHold{}, fmt.Errorf("%w; %w", err, detach.ErrBrokenID)
	}
	if x.seal != nil {
		return DetachedHold{}, cmp.Or(s.finishRelease(limited, r, e), err)
	}
	detach.ReportSent(ctx, x.sent)
	hold.Reused = err == nil
	return hold, err
}

// finishRelease releases a sealed hold with the request's ID, because the process that sealed it may have died.
func (s detachedHolds) finishRelease(ctx context.Context, r *detachedRequest, e driver.Entry) error {
	key := s.keyOf(e)
	if r.Try {
		if work, _ := s.stored(key).work(ctx, e); len(work) > 0 { // the release reads it again
			return newHeldError(key.name, &e, nil)
		}
	}
	_, err := s.release(ctx, key)
	return err
}

// checkTwins returns errTwin if the caller must give up h, because a twin has another member of the pool. Of two twins, at
// least one sees the other. The one with the greater lock name gives way at once, and the other waits for the outcome.
func (s detachedHolds) checkTwins(ctx context.Context, r *detachedRequest, h *Hold) error {
	for _, name := range r.names {
		if name == h.Name() {
			continue
		}
		awaitRemovals(ctx, h.entry.session.pendingRemovals(driver.Queue{Space: driver.SpaceLock, Name: name}))
		for backoff := (retry.Backoff{Initial: time.Millisecond}); ; backoff.Wait(ctx) {
			twin, err := s.firstWithID(ctx, r.ID, name)
			if err != nil {
				return err
			}
			if twin == nil {
				break
			}
			if name < h.Name() || readEntry(*twin).IsDetached() || ctx.Err() != nil {
				return errTwin
			}
		}
	}
	return nil
}
