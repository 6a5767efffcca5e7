package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// If the store is a detach.Creator, a free lock needs neither a session nor a wait.

// mayCreate reports whether the store can create the hold directly. The admission of a build or an override writes to the
// store, which only the first entry of the queue may do.
func (r *detachedRequest) mayCreate(c *Client) bool {
	return c.store.creator != nil && len(r.names) == 1 && r.Build == 0 && r.OverrideFreeze == ""
}

// acquireFree acquires l if it is free. It returns driver.ErrOccupied if the caller has to take the usual path.
func (s detachedHolds) acquireFree(ctx context.Context, r *detachedRequest, l *lockable) (DetachedHold, error) {
	limited, cancel := context.WithTimeout(ctx, s.client.opts.ConnectTimeout)
	defer cancel()
	created := &createdHold{ttl: r.duration}
	qe := &queueEntry{lock: l, session: newSession(s.client, created, time.Now())}
	err := s.create(limited, r, qe, created)
	if errors.Is(err, ErrLost) { // the ID was canceled
		return DetachedHold{}, err
	}
	if err == nil && r.isOverdue() {
		_ = s.client.store.finder.RemoveIdle(limited, qe.stored) // it fails if a twin has reused the hold
		return DetachedHold{}, errOverdue
	}
	// Even a full store can reuse a hold or report its holder, and a wait with an ID outlasts an outage.
	if err != nil && (qe.stored.ID == "" && limited.Err() == nil || r.ID != "" && !r.Try && ctx.Err() == nil) {
		return DetachedHold{}, driver.ErrOccupied
	}
	h, err := l.traced(ctx, KindMutex, func(ctx context.Context) (*Hold, error) {
		if err != nil {
			return nil, err
		}
		qe.session.extendDeadline(renewal{start: time.Now(), ttl: r.duration}) // the caller learns the real expiry
		_ = qe.session.track(qe)                                               // a new session has room
		return qe.grant(ctx)
	})
	switch {
	case err == nil:
		h.endRemoved()
		detach.ReportSent(ctx, created.sent)
		return DetachedHold{Key: s.keyOf(qe.stored), Expires: created.expires}, nil
	case qe.stored.ID != "" && r.ID == "":
		return s.undo(ctx, qe, s.keyOf(qe.stored)), err
	}
	return DetachedHold{}, err
}

// create sets qe.stored if the entry may exist. The entry is a detached hold from the start, so admission comes first. The store
// then checks that the freezes on which that was based have not changed.
func (s detachedHolds) create(ctx context.Context, r *detachedRequest, qe *queueEntry, created *createdHold) error {
	c, l := s.client, qe.lock
	c.prefetchFreezes()
	if c.recentLocks.mayBeHeld(l.name) { // a failed creation costs three commits
		if front, err := s.list(ctx, frontOf(l.name)); err != nil || len(front) > 0 {
			return cmp.Or(err, driver.ErrOccupied)
		}
	}
	if _, err := qe.applyRules(ctx); err != nil {
		return err
	}
	freezes := c.freezes.latest.Load()
	if freezes.table.find(l.freezeKey()) != nil || r.isOverdue() {
		return driver.ErrOccupied
	}
	created.sent = time.Now()
	meta, _ := decodeMeta(l.mutexMode.meta.encode(created.sent))
	meta.setExpiry(created.sent, created.ttl)
	meta.Duration, created.expires = created.ttl.Milliseconds(), meta.Expires
	value, err := meta.encode()
	if err == nil {
		qe.stored, err = s.sendCreation(ctx, r, detach.Creation{
			Queue: l.queue, Mark: l.mark, Value: value, TTL: withDrift(created.ttl), Guards: []driver.Entry{freezes.stored},
		})
	}
	if err != nil && !errors.Is(err, ErrLost) {
		return fmt.Errorf("%s: %w", l.describe(), c.mapError(withContextError(ctx, err)))
	}
	return err
}

// sendCreation makes the creation fail if it would overtake a parked waiter, or if it arrives after a cancellation of its ID.
func (s detachedHolds) sendCreation(ctx context.Context, r *detachedRequest, creation detach.Creation) (driver.Entry, error) {
	creator := s.client.store.creator
	if r.wait != nil {
		creation.Vacant = driver.Queue{Space: driver.SpaceWait, Name: creation.Queue.Name}
	}
	if r.canceled == nil {
		return creator.CreateEntry(ctx, creation)
	}
	if fresh := r.canceled.start.Add(freshCall); time.Now().Before(fresh) {
		unread := creation
		unread.Quiet, unread.QuietFrom = cancellationRegister(s.client, r.ID).queue, fresh
		if e, err := creator.CreateEntry(ctx, unread); !errors.Is(err, detach.ErrLate) {
			return e, err
		}
	}
	guard, err := r.canceled.guard(ctx)
	if err != nil {
		return driver.Entry{}, err
	}
	creation.Guards = append(creation.Guards, guard)
	return creator.CreateEntry(ctx, creation)
}

// recentLockAge is how long a client assumes that a lock is still held after a request for it.
const recentLockAge = time.Minute

// recentLocks remembers the locks that a client has been asked for, and has not released since. A wrong answer only costs
// requests, so names can share an element. It is safe for concurrent use.
type recentLocks struct {
	requested atomic.Pointer[[1024]atomic.Int64] // in Unix nanoseconds, by the hash of the name; nil until the first request
}

// mayBeHeld records a request. A client knows nothing before its first one, which is a command's only one.
func (r *recentLocks) mayBeHeld(name string) bool {
	first := r.requested.Load() == nil && r.requested.CompareAndSwap(nil, new([1024]atomic.Int64))
	now := time.Now().UnixNano()
	return now-r.swap(name, now) < int64(recentLockAge) || first
}

func (r *recentLocks) released(name string) { r.swap(name, 0) }

func (r *recentLocks) swap(name string, at int64) (old int64) {
	if times := r.requested.Load(); times != nil {
		old = times[crc32.ChecksumIEEE([]byte(name))%uint32(len(times))].Swap(at)
	}
	return old
}

// A createdHold is the sessionDriver of a hold from acquireFree. That hold exists only for the Trace, and ends at once.
type createdHold struct {
	ttl           time.Duration
	sent, expires time.Time
}

func (*createdHold) ID() string                                { return "" }
func (h *createdHold) TTL() time.Duration                      { return h.ttl }
func (*createdHold) Done() <-chan struct{}                     { return nil }
func (*createdHold) Prompt() bool                              { return true }
func (*createdHold) Renew(context.Context) error               { return nil }
func (*createdHold) Leave(context.Context, driver.Entry) error { return nil }
func (*createdHold) Close(context.Context) error               { return nil }
func (*createdHold) holdReleased(*session)                     {}
func (*createdHold) sessionEnded(*session)                     {}

func (*createdHold) Update(_ context.Context, own driver.Entry, _ []byte) (driver.Entry, error) {
	return own, errors.ErrUnsupported
}
