package recipes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// PutOptions configures a new item. A nil *PutOptions selects the defaults.
type PutOptions struct {
	// Priority orders the items: higher priorities are delivered first, regardless of arrival order. Defaults
	// to 0.
	Priority int
	// Delay is how long to wait before the item can be delivered. Defaults to 0.
	Delay time.Duration
	// ID identifies the item: at most 64 bytes of UTF-8 without control characters. If the queue already
	// contains an item with this ID, including a claimed item or a dead letter, nothing is added unless
	// Replace is set. [Queue.Add] reports whether the item was added. Defaults to a new random ID.
	ID string
	// Replace makes the new value supersede any existing item with the same ID, so that the latest value is
	// the one processed. It requires an ID, which should identify the subject of the work, such as a user
	// whose data must be copied. If several values are put concurrently, one of them wins.
	//
	// A waiting item or a dead letter is replaced entirely, including its attempt count. A waiting item keeps
	// its position within its priority.
	//
	// A claimed item stays with its worker. The new value is delivered after that worker acknowledges or
	// returns the old one, or loses its claim. The old value is never redelivered.
	//
	// A worker whose version of this package does not support Replace behaves the same way, except that its Ack
	// reports the replaced item as lost.
	Replace bool
}

// A PutResult is the outcome of [Queue.Add].
type PutResult struct {
	// ID is the item's ID.
	ID string
	// Added reports whether the value was added. It is false if the queue already contained an item with this
	// ID and PutOptions.Replace was not set.
	Added bool
	// Found describes the item that already had this ID, as it was before the call. If Added is true, the new
	// value replaced that item or, if the item has a Worker, will be delivered after it. Found is nil if there
	// was no such item, or if nothing was added and the existing item could not be read.
	Found *ItemInfo
}

// Put adds an item and returns its ID. The value is stored as JSON of at most 256 KiB. A nil opts selects the
// defaults. Put does not report whether it skipped a duplicate ID, so use [Queue.Add] if you set
// PutOptions.ID.
//
// If the backend's reply is lost, Put looks up the ID to determine the outcome; it never sends the item
// twice. If the outcome is still unknown, Put returns the ID together with [ErrUnavailable]. The item may
// then be in the queue, already processed, or never added. Retrying with that ID in PutOptions.ID creates no
// duplicate unless the item has already been acknowledged.
//
// Other errors are [ErrInvalid], [ErrDenied] and [ErrClosed].
func (q *Queue[T]) Put(ctx context.Context, value T, opts *PutOptions) (id string, err error) {
	result, err := q.put(ctx, value, opts, false)
	return result.ID, err
}

// Add is like [Queue.Put], but also reports whether the value was added and which item already had its ID. If
// such an item exists, Add costs up to two additional reads. It returns the same errors as Put, and likewise
// returns the ID with them.
func (q *Queue[T]) Add(ctx context.Context, value T, opts *PutOptions) (PutResult, error) {
	return q.put(ctx, value, opts, true)
}

// put adds an item, and looks what the queue had instead if that is wanted.
func (q *Queue[T]) put(ctx context.Context, value T, opts *PutOptions, look bool) (result PutResult, err error) {
	if opts == nil {
		opts = &PutOptions{}
	}
	id, err := opts.id()
	if err != nil {
		return result, err
	}
	data, err := encodeValue("value", value, maxValue)
	if err != nil {
		return result, err
	}
	now := time.Now().UTC()
	rec := itemRecord{By: q.client.opts.Owner, At: now, Priority: opts.Priority, Value: data}
	if opts.Delay > 0 {
		rec.Due = now.Add(opts.Delay)
	}
	if q.client.ctx.Err() != nil {
		return PutResult{ID: id}, ErrClosed
	}
	if opts.Replace {
		result, err = q.replace(ctx, id, rec)
	} else {
		result, err = q.insert(ctx, id, rec, look)
	}
	if err != nil {
		return result, fmt.Errorf("put %s into queue %q: %w", id, q.name, q.client.fault(err))
	}
	return result, nil
}

func (o *PutOptions) id() (string, error) {
	if o.Delay < 0 {
		return "", &InvalidError{Field: "PutOptions.Delay", Problem: "must not be negative"}
	}
	if problem := textProblem(o.ID, maxItemID); problem != "" {
		return "", &InvalidError{Field: "PutOptions.ID", Problem: problem}
	}
	if o.Replace && o.ID == "" {
		return "", &InvalidError{Field: "PutOptions.Replace", Problem: "requires an ID"}
	}
	if o.ID != "" {
		return o.ID, nil
	}
	return rand.Text(), nil
}

// insert adds an item unless there is one of that ID.
func (q *Queue[T]) insert(ctx context.Context, id string, rec itemRecord, look bool) (PutResult, error) {
	result, at := PutResult{ID: id}, q.item(id)
	present, err := q.client.store.Swap(ctx, driver.Entry{Queue: at}, rec.encode())
	switch {
	case err == nil:
		result.Added = true
		return result, nil
	case errors.Is(err, driver.ErrConflict):
	case permanent(err):
		return result, err
	default:
		var unread error
		if present, unread = q.client.value(ctx, at); unread != nil || present.ID == "" {
			return result, err
		}
	}
	if look && present.Queue == (driver.Queue{}) { // the engine does not know
		present, _ = q.client.value(ctx, at) // what there was instead is not known then
	}
	if present.ID == "" {
		return result, nil
	}
	if rec.isPutIn(present) {
		result.Added = true
	} else if look {
		result.Found, _ = q.look(ctx, present) // as above
	}
	return result, nil
}

// replace has the item of that ID be this one, whatever it is now. Whoever has claimed it meanwhile has
// changed it, so a Swap never takes an item from a worker that was not seen. A worker that is seen keeps
// its claim, which keeps others from the new item until the old one is done.
func (q *Queue[T]) replace(ctx context.Context, id string, rec itemRecord) (PutResult, error) {
	result, at := PutResult{ID: id}, q.item(id)
	for backoff := (retry.Backoff{}); ; backoff.Pause(ctx) {
		old, err := q.client.value(ctx, at)
		if err != nil {
			return result, err
		}
		result.Found, rec.First, rec.After = nil, 0, ""
		if old.ID != "" {
			if result.Found, err = q.look(ctx, old); err != nil {
				return result, err
			}
			switch found := result.Found; {
			case found.Worker != nil:
				rec.After = found.claim
			case found.Dead == "":
				rec.First = found.first
			}
		}
		present, err := q.client.swap(ctx, old, rec.encode(), rec.isPutIn, false)
		if errors.Is(err, errUnsettled) && old.ID != "" {
			if was := readRecord(old); was.isPutIn(present) { // changed by a worker, so this one was not written
				err = driver.ErrConflict
			}
		}
		if !errors.Is(err, driver.ErrConflict) {
			result.Added = err == nil
			return result, err
		}
	}
}

// look returns the item of an entry as it is, with its worker.
func (q *Queue[T]) look(ctx context.Context, e driver.Entry) (*ItemInfo, error) {
	claims, err := q.client.list(ctx, driver.Scope{Space: driver.SpaceClaim, Name: e.Queue.Name})
	if err != nil {
		return nil, err
	}
	rec := readRecord(e)
	info := rec.info(idOf(e.Queue.Name))
	if len(claims) > 0 {
		info.workedOn(readEntry(claims[0]))
	}
	return info, nil
}

// isPutIn reports whether the entry has what the same Put has stored. Workers change an item, but not who has
// put it and when.
func (r *itemRecord) isPutIn(e driver.Entry) bool {
	if e.ID == "" {
		return false
	}
	stored := readRecord(e)
	return r.By == stored.By && r.At.Equal(stored.At)
}
