package recipes

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An updater rewrites the metadata in a hold's entry, for one caller at a time.
//
// Each update replaces the whole value, and one that was not confirmed may still have been applied. The next update
// therefore starts from the last value that was sent. Starting from the last confirmed value could, for example, make
// an entry exclusive again after its downgrade has admitted readers.
type updater struct {
	hold *Hold
	turn chan struct{} // full from beginUpdate until end

	// Guarded by turn, and reset by each confirmed update.
	unconfirmed []byte // the last value that was sent, if its outcome is unknown
	rollingBack bool   // a failed Upgrade may have left the entry exclusive
}

// updateMeta makes a single update; see updater.write.
func (h *Hold) updateMeta(ctx context.Context, op string, change func(*entryMeta)) error {
	u, err := h.beginUpdate(ctx, op)
	if err != nil {
		return err
	}
	defer u.end()
	return u.write(ctx, op, change)
}

// beginUpdate blocks until the caller has exclusive use of the hold's updater. It pins the entry, so that no other hold
// inherits the value. op names the operation in errors.
func (h *Hold) beginUpdate(ctx context.Context, op string) (*updater, error) {
	s := h.entry.session
	s.mu.Lock()
	if h.pinLocked() && h.updater == nil {
		h.updater = &updater{hold: h, turn: make(chan struct{}, 1)}
	}
	u := h.updater
	s.mu.Unlock()
	if u == nil { // the entry was handed off or retained
		return nil, h.lock.lostError(LostUnknown, errReleased)
	}
	cause := ctx.Err()
	if cause == nil {
		select {
		case u.turn <- struct{}{}:
			return u, nil
		case <-ctx.Done():
			cause = fmt.Errorf("another write is in progress: %w", ctx.Err())
		case <-h.ctx.Done():
		}
	}
	if h.ctx.Err() != nil {
		return nil, h.endedError()
	}
	return nil, fmt.Errorf("%s %q: %w", op, h.lock.name, errdetail.Errorf(ErrUnavailable, "%w", cause))
}

func (u *updater) end() { <-u.turn }

// write applies change to the entry's metadata, and retries transient errors until ctx is done. A nil change only
// completes earlier updates, and records the time of acquisition and an adaptive TTL.
func (u *updater) write(ctx context.Context, op string, change func(*entryMeta)) error {
	h := u.hold
	old := h.entry.snapshot()
	meta := u.latestMeta(old)
	switch refreshed := h.entry.refreshMeta(&meta); {
	case change != nil:
		change(&meta)
	case !refreshed && u.unconfirmed == nil && !u.rollingBack:
		return nil
	}
	value, err := meta.encode()
	if err != nil {
		return fmt.Errorf("%s %q: %w", op, h.lock.name, err)
	}
	writeCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	for backoff := (retry.Backoff{}); h.ctx.Err() == nil; backoff.Wait(writeCtx) {
		entry, err := h.entry.session.drv.Update(writeCtx, old, value)
		switch {
		case err == nil:
			u.unconfirmed, u.rollingBack = nil, false
			h.entry.session.confirm(h.entry, entry)
			return nil
		case errors.Is(err, driver.ErrGone):
			lost := h.lock.lostError(LostBroken, nil)
			h.lose(lost, 0) // no grace period: another owner may already hold the lock
			return lost
		case !isPermanent(err):
			u.unconfirmed = value
		}
		if (isPermanent(err) || ctx.Err() != nil) && h.ctx.Err() == nil {
			return fmt.Errorf("%s %q: %w", op, h.lock.name, mapError(withContextError(ctx, err)))
		}
	}
	return h.endedError()
}

// latestMeta returns the metadata from which the next update starts.
func (u *updater) latestMeta(confirmed driver.Entry) entryMeta {
	value := confirmed.Value
	if u.unconfirmed != nil {
		value = u.unconfirmed
	}
	meta, _ := decodeMeta(value) // cannot fail, because this client wrote the value
	if u.rollingBack {
		meta.Mode, meta.Upgrading = modeShared, false
	}
	return meta
}

// refreshMeta sets the fields that every update includes, and reports whether that has changed meta.
func (qe *queueEntry) refreshMeta(meta *entryMeta) (changed bool) {
	if at := qe.acquiredAfterWait(); !at.IsZero() && !at.Equal(meta.Acquired) {
		meta.Acquired, changed = at, true
	}
	if ttl := qe.session.displayedTTL(qe.lock.queue); ttl != 0 && ttl.String() != meta.TTL {
		meta.TTL, changed = ttl.String(), true
	}
	return changed
}

// endedError returns the error for an operation on a hold that has ended.
func (h *Hold) endedError() error {
	cause := context.Cause(h.ctx)
	if lost := (*LostError)(nil); errors.As(cause, &lost) && lost.Name == h.lock.name {
		return lost
	}
	if errors.Is(cause, errReleased) {
		cause = errReleased // drop context.Canceled, because the caller's context is not done
	}
	return h.lock.lostError(LostUnknown, cause)
}
