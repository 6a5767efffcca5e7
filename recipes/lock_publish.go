package recipes

import (
	"context"
	"encoding/json"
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

// NoteFailure makes the history show the hold as [EndFailed] with the given reason, once it has ended. The reason is
// escaped and truncated as described for [Owner]. NoteFailure is intended for recipes in other packages. It has the cost
// and the errors of [Hold.Publish].
func (h *Hold) NoteFailure(ctx context.Context, reason string) error {
	return h.updateMeta(ctx, "note a failure under lock", func(meta *entryMeta) { meta.Failure = sanitize(reason) })
}
