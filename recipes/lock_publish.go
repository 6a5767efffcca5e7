package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxPublished is the greatest size of what an entry publishes, as JSON.
const maxPublished = 64 << 10

// publication is a value as it is published.
func publication(field string, value any) (json.RawMessage, error) {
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
	shows, err := publication("value", value)
	if err != nil {
		return err
	}
	return h.rewrite(ctx, "publish to lock", func(n *note) { n.Published = shows })
}

// rewrite changes the note in the hold's entry. It repeats what got no answer for
// as long as the context lets it.
func (h *Hold) rewrite(ctx context.Context, what string, change func(*note)) error {
	writing := h.oneWriter()
	if writing == nil {
		return h.lock.lostError(LostUnknown, errReleased)
	}
	select {
	case writing <- struct{}{}:
		defer func() { <-writing }()
	case <-ctx.Done():
		return fmt.Errorf("%s %q: %w: another write is in progress: %w", what, h.lock.name, ErrUnavailable, ctx.Err())
	case <-h.ctx.Done():
		return h.ended()
	}
	old := h.place.own()
	n, _ := readNote(old.Value) // our own
	change(&n)
	value, err := n.encode()
	if err != nil {
		return fmt.Errorf("%s %q: %w", what, h.lock.name, err)
	}
	both, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	for backoff := (retry.Backoff{}); ; backoff.Pause(both) {
		if h.ctx.Err() != nil {
			return h.ended()
		}
		entry, err := h.place.session.drv.Update(both, old, value)
		switch {
		case err == nil:
			h.place.session.confirm(h.place, entry)
			return nil
		case errors.Is(err, driver.ErrGone):
			lost := h.lock.lostError(LostBroken, nil)
			h.broken(lost, 0) // another may have the lock already
			return lost
		case h.ctx.Err() != nil:
			continue
		case permanent(err), ctx.Err() != nil:
			return fmt.Errorf("%s %q: %w", what, h.lock.name, fault(err))
		}
	}
}

// oneWriter has room for whoever changes the entry's value. From then on the entry is not for
// another hold; it is nil if that has it, or if it is retained.
func (h *Hold) oneWriter() chan struct{} {
	s := h.place.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.keepPlace() && h.writing == nil {
		h.writing = make(chan struct{}, 1)
	}
	return h.writing
}

// ended is the error of a call that needs the hold when it is over.
func (h *Hold) ended() error {
	cause := context.Cause(h.ctx)
	if errors.Is(cause, errReleased) {
		cause = errReleased // the caller's context has not ended
	}
	return h.lock.lostError(LostUnknown, cause)
}
