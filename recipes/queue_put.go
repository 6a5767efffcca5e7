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

// PutOptions adjust an item. A nil *PutOptions means all defaults.
type PutOptions struct {
	// Priority comes before the order of arrival: larger ones first. Defaults to 0.
	Priority int
	// Delay is for how long the item is not handed out. Defaults to 0.
	Delay time.Duration
	// ID names the item: at most 64 bytes of UTF-8 without control characters.
	// While the queue has an item of that ID, also as a dead letter or while a worker has it, no other is
	// added, unless Replace is set; Queue.Add tells. Defaults to a new one.
	ID string
	// Replace has the latest value put under an ID be the one that is worked on. It needs an ID, which
	// names what the work is about, such as a user whose data is to be copied.
	//
	// An item that waits, or is a dead letter, is replaced with all that is known of it, such as its
	// attempts. One that waits keeps its place in its priority. One that a worker has is left to the worker, and the
	// new one follows: it is handed out when that worker has acknowledged the old one, has returned it or was
	// lost, and the old one is not handed out again. Of several that are put at the same time, one is the
	// latest.
	//
	// A worker whose version of this package does not know Replace is told that it has lost the item, when
	// it acknowledges it; nothing else is different.
	Replace bool
}

// A PutResult says what became of a value that was put.
type PutResult struct {
	// ID is the item's.
	ID string
	// Added reports whether the value is in the queue. It is not if the queue had an item of that ID, and
	// PutOptions.Replace was not set.
	Added bool
	// Found is the item of that ID that the queue had, as it was then. With Added it was replaced or, if it
	// has a Worker, is followed by the new one. It is nil if there was none, and if none was added and the
	// service did not tell what there was.
	Found *ItemInfo
}

// Put adds an item, as JSON of at most 256 KiB, and returns its ID. A nil opts means all
// defaults. It does not tell whether the queue had an item of that ID, and so has not added this one: with
// PutOptions.ID, use Add.
//
// A lost reply is settled by the ID, and nothing is ever sent twice. Where that
// can't tell, the error is ErrUnavailable, comes with the ID, and the item may or
// may not be in the queue, or have been worked on already. To put it again with
// PutOptions.ID is safe as long as nobody has acknowledged it. Other errors are
// ErrInvalid, ErrDenied and ErrClosed.
func (q *Queue[T]) Put(ctx context.Context, value T, opts *PutOptions) (id string, err error) {
	result, err := q.put(ctx, value, opts, false)
	return result.ID, err
}

// Add is Put, and tells whether the value was added, and what the queue had under its ID. That costs
// up to two reads if the queue had an item. Errors are those of Put, with the ID.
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
