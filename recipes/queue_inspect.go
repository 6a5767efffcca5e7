package recipes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A QueuedItem is a read-only view of a queue item. Its contents were written by other processes.
type QueuedItem[T any] struct {
	ItemInfo
	Value T               // the zero value if the stored value cannot be decoded as a T
	Raw   json.RawMessage // the stored JSON, repaired where strict parsers would reject it
	// Failures holds the last 10 failures that workers reported, oldest first.
	Failures []Failure
}

// List returns the waiting and claimed items, in the order in which they would be delivered if all were due.
// It fetches the whole queue, with all values; use [Queue.Scan] for a large queue. It returns [ErrUnavailable],
// [ErrDenied], [ErrClosed] or the context's error.
func (q *Queue[T]) List(ctx context.Context) ([]QueuedItem[T], error) { return q.list(ctx, false) }

// DeadLetters returns the items that are no longer delivered. They stay in the queue until [Queue.Revive] or
// [Queue.Remove] is called. The order, costs and errors are the same as for [Queue.List].
func (q *Queue[T]) DeadLetters(ctx context.Context) ([]QueuedItem[T], error) {
	return q.list(ctx, true)
}

// Items returns what [Queue.List] returns, followed by what [Queue.DeadLetters] returns, at the cost of one of
// them. It returns the same errors.
func (q *Queue[T]) Items(ctx context.Context) ([]QueuedItem[T], error) {
	items, err := q.read(ctx, q.scope(driver.SpaceItem), q.scope(driver.SpaceClaim))
	if err != nil {
		return nil, fmt.Errorf("list queue %q: %w", q.name, err)
	}
	return items, nil
}

func (q *Queue[T]) list(ctx context.Context, dead bool) ([]QueuedItem[T], error) {
	items, err := q.Items(ctx)
	return slices.DeleteFunc(items, func(item QueuedItem[T]) bool { return (item.Dead != "") != dead }), err
}

// Item returns the item or dead letter with the given ID. It costs two small reads. It returns [ErrConflict]
// if there is no such item, and otherwise the errors of [Queue.List].
func (q *Queue[T]) Item(ctx context.Context, id string) (QueuedItem[T], error) {
	var none QueuedItem[T]
	if problem := textProblem(id, maxItemID); problem != "" || id == "" {
		return none, &InvalidError{Field: "id", Problem: cmp.Or(problem, "is empty")}
	}
	name := q.itemKey(id).Name
	items, err := q.read(ctx, driver.Scope{Space: driver.SpaceItem, Name: name}, driver.Scope{Space: driver.SpaceClaim, Name: name})
	if err == nil && len(items) == 0 {
		err = errdetail.Errorf(ErrConflict, "no such item")
	}
	if err != nil {
		return none, fmt.Errorf("read item %s of queue %q: %w", id, q.name, err)
	}
	return items[0], nil
}

// read returns the items in the first scope, with their workers from the claims in the second.
func (q *Queue[T]) read(ctx context.Context, items, claimed driver.Scope) ([]QueuedItem[T], error) {
	entries, err := q.client.list(ctx, items)
	if err != nil {
		return nil, err
	}
	claims, err := q.client.list(ctx, claimed)
	if err != nil {
		return nil, err
	}
	m, records := newQueueModel(), map[string]itemRecord{}
	for _, e := range entries {
		rec, id := readRecord(e), itemID(e.Queue.Name)
		m.putItem(e, id, &rec)
		records[id] = rec // a write can briefly show two entries; the later one is current
	}
	for _, e := range claims {
		m.put(e, itemID(e.Queue.Name))
	}
	ordered := m.inOrder()
	found := make([]QueuedItem[T], 0, len(ordered))
	for _, info := range ordered {
		found = append(found, newQueuedItem[T](info, records[info.ID]))
	}
	return found, nil
}

func newQueuedItem[T any](info *ItemInfo, rec itemRecord) QueuedItem[T] {
	item := QueuedItem[T]{ItemInfo: *info, Raw: strictjson.Repair(rec.Value), Failures: rec.Failures}
	if decodeValue(rec.Value, &item.Value) != nil {
		item.Value = *new(T)
	}
	return item
}

// Revive requeues a dead letter at its original position and resets its attempt count. It returns
// [ErrConflict] if there is no dead letter with the given ID, and otherwise the errors of [Item.Ack].
func (q *Queue[T]) Revive(ctx context.Context, id string) error { return q.ReviveFunc(ctx, id, nil) }

// ReviveFunc is like [Queue.Revive], but returns [ErrConflict] unless match reports true for the item. The check and the
// change are atomic. A nil match accepts any item.
func (q *Queue[T]) ReviveFunc(ctx context.Context, id string, match func(ItemInfo) bool) error {
	return q.updateUnclaimed(ctx, "revive item %s in queue %q: %w", id, match, func(rec *itemRecord) (*itemRecord, error) {
		switch {
		case rec.Dead == "":
			return nil, errdetail.Errorf(ErrConflict, "no such dead letter")
		case rec.Write == "" || rec.Malformed != nil:
			return nil, errdetail.Errorf(ErrConflict, "%s", deadReason(rec.Dead))
		}
		rec.Dead, rec.Attempts, rec.Due = "", 0, time.Time{}
		return rec, nil
	})
}

// Remove deletes a waiting item or a dead letter. It returns [ErrConflict] if the item does not exist or is
// claimed by a worker, and otherwise the errors of [Item.Ack].
func (q *Queue[T]) Remove(ctx context.Context, id string) error { return q.RemoveFunc(ctx, id, nil) }

// RemoveFunc is like [Queue.Remove], but returns [ErrConflict] unless match reports true for the item. The check and the
// deletion are atomic. Use it to delete items that you listed earlier, because they may have been replaced or revived
// since. A nil match accepts any item.
func (q *Queue[T]) RemoveFunc(ctx context.Context, id string, match func(ItemInfo) bool) error {
	return q.updateUnclaimed(ctx, "remove item %s from queue %q: %w", id, match, func(*itemRecord) (*itemRecord, error) { return nil, nil })
}

// updateUnclaimed replaces an unclaimed item with the record that next returns, or deletes it if that is nil.
// format is the format of the error, with verbs for the ID, the queue's name and the cause.
func (q *Queue[T]) updateUnclaimed(
	ctx context.Context, format, id string, match func(ItemInfo) bool, next func(*itemRecord) (*itemRecord, error),
) error {
	if problem := textProblem(id, maxItemID); problem != "" || id == "" {
		return &InvalidError{Field: "id", Problem: cmp.Or(problem, "is empty")}
	}
	key := q.itemKey(id)
	entry, rec, err := q.client.readItem(ctx, key)
	if err == nil && entry.ID == "" {
		err = errdetail.Errorf(ErrConflict, "no such item")
	}
	if err == nil && rec.Dead == "" { // a later claim rewrites the item, which fails the swap
		var claims []driver.Entry
		if claims, err = q.client.list(ctx, driver.Scope{Space: driver.SpaceClaim, Name: key.Name}); len(claims) > 0 {
			err = errdetail.Errorf(ErrConflict, "the item is claimed by %s", readEntry(claims[0]).who())
		}
	}
	info := rec.info(id)
	if err == nil && match != nil && !match(*info) {
		err = errdetail.Errorf(ErrConflict, "the item does not match the condition; its state is %s", info.State(time.Now()))
	}
	var written *itemRecord
	if err == nil {
		written, err = next(&rec)
	}
	if err == nil {
		_, err = q.client.swapItem(ctx, entry, written)
	}
	if errors.Is(err, errItemChanged) {
		err = errdetail.Errorf(ErrConflict, "another client changed the item first")
	}
	if err != nil {
		return fmt.Errorf(format, id, q.name, err)
	}
	return nil
}
