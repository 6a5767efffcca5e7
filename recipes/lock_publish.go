package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxPublished is the maximum size of a published value, in bytes of JSON.
const maxPublished = 64 << 10

// encodePublished encodes a value for publishing. A nil value publishes nothing.
func encodePublished(field string, value any) (json.RawMessage, error) {
	if value == nil {
		return nil, nil
	}
	return encodeValue(field, value, maxPublished)
}

// Publish attaches a value to the hold, stored as JSON of at most 64 KiB. Anyone who inspects the lock sees
// it as Entry.Published until it is replaced or the entry is removed. Pass nil to clear the value. Each call
// costs one write, and concurrent calls are serialized.
//
// Publish returns nil once the backend has confirmed the write, which proves that the hold still existed at
// that moment. It returns [ErrLost] if the hold was lost or released, and [ErrInvalid] if the value cannot be
// stored. If ctx is done first, the error matches both [ErrUnavailable] and the context's error, and the
// value may or may not be visible until the next successful Publish.
func (h *Hold) Publish(ctx context.Context, value any) error {
	published, err := encodePublished("value", value)
	if err != nil {
		return err
	}
	return h.updateMeta(ctx, "publish to lock", func(meta *entryMeta) { meta.Published = published })
}

// updateMeta applies change to the metadata in the hold's entry. It retries transient errors until ctx is done. op
// names the operation in errors. A nil change only records the time of acquisition and an adaptive TTL.
func (h *Hold) updateMeta(ctx context.Context, op string, change func(*entryMeta)) error {
	sem := h.writeSemaphore()
	if sem == nil {
		return h.lock.lostError(LostUnknown, errReleased)
	}
	select {
	case sem <- struct{}{}:
		defer func() { <-sem }()
	case <-ctx.Done():
		return fmt.Errorf("%s %q: %w: another write is in progress: %w", op, h.lock.name, ErrUnavailable, ctx.Err())
	case <-h.ctx.Done():
		return h.endedError()
	}
	old := h.entry.snapshot()
	meta, _ := decodeMeta(old.Value) // cannot fail, because this client wrote the value
	switch refreshed := h.entry.refreshMeta(&meta); {
	case change != nil:
		change(&meta)
		h.entry.unconfirmed = true
	case !refreshed, h.entry.unconfirmed: // this update could undo one that was applied but not confirmed
		return nil
	}
	value, err := meta.encode()
	if err != nil {
		return fmt.Errorf("%s %q: %w", op, h.lock.name, err)
	}
	writeCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	for backoff := (retry.Backoff{}); ; backoff.Wait(writeCtx) {
		if h.ctx.Err() != nil {
			return h.endedError()
		}
		entry, err := h.entry.session.drv.Update(writeCtx, old, value)
		switch {
		case err == nil:
			h.entry.unconfirmed = false
			h.entry.session.confirm(h.entry, entry)
			return nil
		case errors.Is(err, driver.ErrGone):
			lost := h.lock.lostError(LostBroken, nil)
			h.lose(lost, 0) // no grace period: another owner may already hold the lock
			return lost
		case h.ctx.Err() != nil:
			continue
		case isPermanent(err), ctx.Err() != nil:
			return fmt.Errorf("%s %q: %w", op, h.lock.name, mapError(err))
		}
	}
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

// writeSemaphore returns the semaphore that serializes updates to the entry's value. It pins the entry, so that no
// other hold inherits the value. It returns nil if the entry was already handed off or retained.
func (h *Hold) writeSemaphore() chan struct{} {
	s := h.entry.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.pinLocked() && h.writeSem == nil {
		h.writeSem = make(chan struct{}, 1)
	}
	return h.writeSem
}

// endedError returns the error for an operation on a hold that has ended.
func (h *Hold) endedError() error {
	cause := context.Cause(h.ctx)
	if errors.Is(cause, errReleased) {
		cause = errReleased // drop context.Canceled, because the caller's context is not done
	}
	return h.lock.lostError(LostUnknown, cause)
}
