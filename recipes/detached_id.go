package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The ID of a detached hold is part of its entry from the start of the wait. Two calls with one ID are twins: the first
// attempt of a step can still be running when its retry starts.

// FindDetached returns the detached hold that was acquired with the given DetachedOptions.ID, on any of the named
// locks. It returns [ErrLost] if there is none, and otherwise retries and fails as [Client.RenewDetached] does.
func (c *Client) FindDetached(ctx context.Context, id string, names ...string) (DetachedHold, error) {
	return c.detachedHolds().findByID(ctx, id, names)
}

// CancelDetached undoes every call that passed the given DetachedOptions.ID for one of the named locks. It releases
// their hold, and evicts those that still wait, as [Client.Break] does. Use it in a cleanup step, which needs no key.
//
// It returns the names of the locks that it released, and the number of waiters that it evicted. It is idempotent,
// and retries and fails as [Client.ReleaseDetached] does. It misses a call that is in no wait queue at that moment,
// such as one that has just given way to another call with its ID.
func (c *Client) CancelDetached(ctx context.Context, id string, names ...string) (released []string, evicted int, err error) {
	return c.detachedHolds().cancel(ctx, id, names)
}

// FindDetached is like [Client.FindDetached].
func (c *leaseCore) FindDetached(ctx context.Context, id string, names ...string) (DetachedHold, error) {
	return c.detachedHolds().findByID(ctx, id, names)
}

// CancelDetached is like [Client.CancelDetached], but cannot evict waiters, because a lease store does not record them.
func (c *leaseCore) CancelDetached(ctx context.Context, id string, names ...string) (released []string, evicted int, err error) {
	return c.detachedHolds().cancel(ctx, id, names)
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
	// A lease client sees a queue's holder as a joint lease. Its key then makes checkKey explain the problem.
	queued := s.queues != nil && !e.Plain || strings.HasPrefix(e.ID, driver.JointLeasePrefix)
	key := HoldKey{engine: s.client.Engine(), name: e.Queue.Name, id: e.ID, token: firstToken(e), queued: queued}
	return DetachedHold{Key: key, Expires: meta.Expires}, true
}

// list is Client.list with retries.
func (s detachedHolds) list(ctx context.Context, scope driver.Scope) (entries []driver.Entry, err error) {
	err = s.retry(ctx, func(ctx context.Context) (err error) {
		entries, err = s.client.list(ctx, scope)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("lock %q: %w", scope.Name, err)
	}
	return entries, nil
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
	for _, name := range names {
		switch e, err := s.firstWithID(ctx, id, name); {
		case err != nil:
			return DetachedHold{}, err
		case e != nil:
			if hold, ok := s.holdWithID(*e, id); ok {
				return hold, nil
			}
		}
	}
	return DetachedHold{}, &LostError{Name: names[0], Reason: LostUnknown}
}

// errTwin ends an attempt because a twin has acquired a lock.
var errTwin = errors.New("another call with the same ID has acquired the lock")

// acquireOnce is acquire for a request with an ID.
func (s detachedHolds) acquireOnce(ctx context.Context, r detachedRequest, lock Locker[*Hold]) (DetachedHold, error) {
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		if hold, err := s.reuse(ctx, r); !errors.Is(err, ErrLost) {
			return hold, err
		}
		waitCtx, stop := s.abortOnTwin(ctx, r)
		h, err := r.lock(waitCtx, lock)
		if stop(); err == nil {
			if err = s.checkTwins(ctx, r, h); err == nil {
				return s.detachOrRelease(ctx, h, r.duration)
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

// twinPollInterval is how often a waiter checks one of its locks for a twin. Watches would make each waiter of a pool read
// every entry of every member. The waiters of a client share the reads, because a server can have thousands.
const twinPollInterval = time.Second

// abortOnTwin returns a context that is canceled with errTwin once a twin has detached a hold. The caller must call stop.
func (s detachedHolds) abortOnTwin(ctx context.Context, r detachedRequest) (_ context.Context, stop func()) {
	ctx, abort := context.WithCancelCause(ctx)
	c, polls := s.client, 0
	stopPolls := lifetime.Repeat(ctx, twinPollInterval, func(ctx context.Context) (time.Duration, bool) { // the caller has just checked
		name := r.names[polls%len(r.names)]
		polls++
		front, _ := c.shared.fronts.do(ctx, c, name, twinPollInterval/2, func(ctx context.Context) ([]driver.Entry, error) {
			return c.list(ctx, frontOf(name)) // the wait itself reports errors
		})
		if len(front) > 0 {
			if _, ok := s.holdWithID(front[0], r.ID); ok {
				abort(errTwin)
			}
		}
		return twinPollInterval, true
	})
	return ctx, func() {
		abort(nil)
		stopPolls()
	}
}

// awaitTwin reports whether a twin has detached a hold. It waits briefly for a twin that is about to do so.
func (s detachedHolds) awaitTwin(ctx context.Context, r detachedRequest) bool {
	ctx, cancel := context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
	defer cancel()
	for backoff, pending := (retry.Backoff{Initial: time.Millisecond}), true; pending && ctx.Err() == nil; {
		pending = false
		for _, name := range r.names {
			twin, _ := s.firstWithID(ctx, r.ID, name) // the caller already has an error to return
			if twin != nil && readEntry(*twin).IsDetached() {
				return true
			}
			pending = pending || twin != nil
		}
		if pending {
			backoff.Wait(ctx)
		}
	}
	return false
}

// reuse extends and returns the hold of an earlier call. It returns ErrLost if there is none.
func (s detachedHolds) reuse(ctx context.Context, r detachedRequest) (DetachedHold, error) {
	if r.Try {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
		defer cancel()
	}
	hold, err := s.findByID(ctx, r.ID, r.names)
	if err == nil && r.Build != 0 { // another number would run without having been admitted
		_, err = s.change(ctx, hold.Key, func(_ context.Context, e driver.Entry) error {
			if readEntry(e).Build() != r.Build {
				return fmt.Errorf("lock %q: %w: the hold with this ID was not acquired as build %d; release it first", e.Queue.Name, ErrConflict, r.Build)
			}
			return nil
		})
	}
	if err != nil {
		return DetachedHold{}, err
	}
	hold, err = s.renew(ctx, hold.Key, r.duration)
	hold.Reused = err == nil
	return hold, err
}

// checkTwins returns errTwin if the caller must give up h, because a twin has another member of the pool. Of two twins, at
// least one sees the other. The one with the greater lock name gives way at once, and the other waits for the outcome.
func (s detachedHolds) checkTwins(ctx context.Context, r detachedRequest, h *Hold) error {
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

func (s detachedHolds) cancel(ctx context.Context, id string, names []string) (released []string, evicted int, err error) {
	if err := s.checkLookup(id, names); err != nil {
		return nil, 0, err
	}
	waiters := map[string]bool{} // by session, because the waiter of a pool has several entries
	for backoff := (retry.Backoff{}); ; {
		holds, others, err := s.collect(ctx, id, names)
		switch {
		case err != nil, len(holds)+len(others) == 0:
			return released, len(waiters), err
		case len(others) == 0: // only now, because a waiter would get the lock
			ok, err := s.release(ctx, holds[0].Key)
			if err != nil {
				return released, len(waiters), err
			}
			if ok {
				released = append(released, holds[0].Key.name)
			}
			continue
		}
		if err := s.evict(ctx, id, others); err != nil && !Retryable(err) {
			return released, len(waiters), err
		}
		for _, e := range others {
			waiters[e.Session] = true
		}
		if retry.Sleep(ctx, backoff.Next()) != nil {
			return released, len(waiters), fmt.Errorf("evict the waiter of lock %q: %w", others[0].Queue.Name, mapError(ctx.Err()))
		}
	}
}

// collect returns the detached holds with the given ID, and the other entries that have it.
func (s detachedHolds) collect(ctx context.Context, id string, names []string) (holds []DetachedHold, others []driver.Entry, err error) {
	for _, name := range names {
		scopes := waiterScopes(name)
		if scopes = append(scopes, scopes[0]); s.queues == nil { // a waiter can move from either place to the other
			scopes = scopes[:1]
		}
		for _, scope := range scopes {
			entries, err := s.list(ctx, scope)
			if err != nil {
				return nil, nil, err
			}
			for _, e := range entries {
				if hold, ok := s.holdWithID(e, id); ok {
					holds = append(holds, hold)
				} else if readEntry(e).HoldID() == id && !slices.ContainsFunc(others, func(o driver.Entry) bool { return o.ID == e.ID }) {
					others = append(others, e)
				}
			}
		}
	}
	return holds, others, nil
}

// evict breaks entries concurrently, because a dead owner delays each break. A lease client only waits, because all that it
// can see is a hold that is about to be detached or to expire.
func (s detachedHolds) evict(ctx context.Context, id string, entries []driver.Entry) error {
	if s.queues == nil {
		return nil
	}
	// One notice ends a waiter's whole wait. Its other entries need no audit entry of their own.
	bySession := map[string][]driver.Entry{}
	for _, e := range entries {
		bySession[e.Session] = append(bySession[e.Session], e)
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	var result error
	for _, entries := range bySession {
		wg.Go(func() {
			err := s.evictWaiter(ctx, id, entries)
			mu.Lock()
			defer mu.Unlock()
			result = oneline.Join(result, err)
		})
	}
	wg.Wait()
	return result
}

func (s detachedHolds) evictWaiter(ctx context.Context, id string, entries []driver.Entry) error {
	first := readEntry(entries[0])
	if w, _ := readWaitRecord(entries[0]); entries[0].Queue.Space == driver.SpaceWait {
		first.frozen = w.Frozen
	}
	err := s.client.Break(ctx, entries[0].Queue.Name, first, fmt.Sprintf("its ID %q was released", id))
	if errors.Is(err, ErrConflict) { // the waiter has moved on
		return nil
	}
	for _, e := range entries[1:] {
		if err == nil {
			err = s.client.forceRemove(ctx, e)
		}
	}
	return err
}
