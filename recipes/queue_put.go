package recipes

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// PutOptions configures a new item. A nil *PutOptions selects the defaults.
type PutOptions struct {
	// Priority orders the items: higher priorities are delivered first, regardless of arrival order. Defaults
	// to 0.
	Priority int
	// Delay is how long to wait before the item can be delivered. Defaults to 0.
	Delay time.Duration
	// ID identifies the item: at most 64 bytes of UTF-8 without control characters. While the queue contains an item with
	// this ID, including a claimed item or a dead letter, nothing is added. The call then succeeds if that item has the same
	// value, apart from JSON whitespace, and returns [ErrConflict] otherwise. The queue forgets the ID when the item is
	// acknowledged or removed. Defaults to a new random ID.
	ID string
	// KeepExisting makes the call succeed, and discard the new value, if the item with the same ID has a different value.
	KeepExisting bool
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
// defaults. To find out whether the queue already had the item, use [Queue.Add].
//
// If the backend's reply is lost, Put looks up the ID to determine the outcome; it never sends the item
// twice. If the outcome is still unknown, Put returns the ID together with [ErrUnavailable]. The item may
// then be in the queue, already processed, or never added. Retrying with that ID in PutOptions.ID creates no
// duplicate unless the item has already been acknowledged.
//
// Put returns [ErrConflict] if the queue has an item with the same ID and a different value, and [ErrFull] if it has reached
// QueueOptions.MaxItems and has no item with the same ID. Other errors are [ErrInvalid], [ErrDenied] and [ErrClosed].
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

// put implements Put and Add. If describe is true, it also reads any existing item with the same ID.
func (q *Queue[T]) put(ctx context.Context, value T, opts *PutOptions, describe bool) (result PutResult, err error) {
	if opts == nil {
		opts = &PutOptions{}
	}
	data, err := PutItem[T]{value, *opts}.encode()
	if err != nil {
		return result, err
	}
	id := opts.ID
	if id == "" {
		id = rand.Text()
	}
	if q.client.ctx.Err() != nil {
		return PutResult{ID: id}, ErrClosed
	}
	result, err = q.store(ctx, id, q.newRecord(newPutID(), time.Now(), data, opts), opts, describe)
	if errors.Is(err, errOutcomeUnknown) {
		return result, fmt.Errorf("put %s into queue %q: %w; the item may have been added, so retry with its ID, "+
			"which prevents a duplicate unless a worker has finished the item", id, q.name, q.client.mapError(err))
	} else if err != nil {
		return result, fmt.Errorf("put %s into queue %q: %w", id, q.name, q.client.mapError(err))
	}
	return result, nil
}

func (o *PutOptions) validate() error {
	if o.Delay < 0 {
		return &InvalidError{Field: "PutOptions.Delay", Problem: "must not be negative"}
	}
	if problem := textProblem(o.ID, maxItemID); problem != "" {
		if len(o.ID) > maxItemID {
			problem += "; use a SHA-256 digest of the ID, in hex"
		}
		return &InvalidError{Field: "PutOptions.ID", Problem: problem}
	}
	if o.Replace && o.ID == "" {
		return &InvalidError{Field: "PutOptions.Replace", Problem: "requires an ID"}
	}
	if o.Replace && o.KeepExisting {
		return &InvalidError{Field: "PutOptions.KeepExisting", Problem: "cannot be combined with Replace"}
	}
	return nil
}

// newRecord returns the record of an item that is put at the time now.
func (q *Queue[T]) newRecord(putID string, now time.Time, value json.RawMessage, opts *PutOptions) itemRecord {
	rec := itemRecord{Write: putID, By: q.client.opts.Owner, At: now.UTC(), MaxItems: q.maxItems(), Priority: opts.Priority, Value: value}
	if opts.Delay > 0 {
		rec.Due = rec.At.Add(opts.Delay)
	}
	return rec
}

// store writes one item. The error matches errOutcomeUnknown if the item may have been written.
func (q *Queue[T]) store(ctx context.Context, id string, rec itemRecord, opts *PutOptions, describe bool) (PutResult, error) {
	if opts.Replace {
		return q.replace(ctx, id, rec)
	}
	result := PutResult{ID: id}
	existing, err := q.insert(ctx, id, rec)
	if err != nil || existing.ID == "" {
		result.Added = err == nil
		return result, err
	}
	if describe {
		result.Found, _ = q.itemInfo(ctx, existing) // on error, Found stays nil
	}
	if opts.conflicts(rec.Value, readRecord(existing).Value) {
		return result, errOtherValue
	}
	return result, nil
}

var errOtherValue = fmt.Errorf("%w: the queue has an item with this ID and a different value; use another ID, or replace the item", ErrConflict)

// conflicts reports whether a put must fail because an item with its ID has the value existing.
func (o *PutOptions) conflicts(value, existing json.RawMessage) bool {
	return !o.KeepExisting && !sameJSON(value, existing)
}

// notApplied reports whether a write that failed with err was certainly not applied. Closing the client can interrupt a
// request that was already sent.
func notApplied(err error) bool { return isPermanent(err) && !errors.Is(err, driver.ErrClosed) }

// An unconfirmedError adds errOutcomeUnknown to an error without changing its message.
type unconfirmedError struct{ error }

func (e unconfirmedError) Unwrap() []error { return []error{e.error, errOutcomeUnknown} }

// insert adds an item, or else returns the existing item with the same ID.
func (q *Queue[T]) insert(ctx context.Context, id string, rec itemRecord) (existing driver.Entry, err error) {
	key := q.itemKey(id)
	if err := q.reserve(ctx); errors.Is(err, ErrFull) {
		return q.findInFull(ctx, id, err)
	} else if err != nil {
		return existing, err
	}
	for backoff := (retry.Backoff{}); existing.ID == ""; {
		existing, err = q.client.store.Swap(ctx, driver.Entry{Queue: key}, rec.encode())
		switch {
		case err == nil, notApplied(err):
			return driver.Entry{}, err
		case !errors.Is(err, driver.ErrConflict):
			noReply := err
			existing, err = q.client.readValue(ctx, key)
			if err != nil || existing.ID == "" {
				return existing, unconfirmedError{noReply}
			}
		case existing.ID == "": // the driver did not return the item; if it is gone by now, its value is unknown and its ID is free
			existing, err = q.client.readValue(ctx, key)
			if err == nil && existing.ID == "" {
				err = retry.Sleep(ctx, backoff.Next())
			}
			if err != nil {
				return existing, err
			}
		}
	}
	if rec.samePut(existing) {
		return driver.Entry{}, nil
	}
	return existing, nil
}

// findInFull returns an item of a full queue, or the error full if it is missing. A producer that retries a Put must not
// conclude that its item is missing.
func (q *Queue[T]) findInFull(ctx context.Context, id string, full error) (driver.Entry, error) {
	existing, err := q.client.readValue(ctx, q.itemKey(id))
	if err != nil || existing.ID == "" {
		return existing, cmp.Or(err, full)
	}
	return existing, nil
}

// replace stores rec under id, whether or not the item exists. Claiming an item rewrites it, so the swap fails if
// an unobserved worker has claimed it. An observed worker keeps its claim, which blocks the new value until the old
// one is settled.
func (q *Queue[T]) replace(ctx context.Context, id string, rec itemRecord) (PutResult, error) {
	result, key := PutResult{ID: id}, q.itemKey(id)
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		old, err := q.client.readValue(ctx, key)
		if err != nil {
			return result, err
		}
		result.Found = nil
		if old.ID != "" {
			result.Found, err = q.itemInfo(ctx, old)
		} else {
			err = q.reserve(ctx)
		}
		if err != nil {
			return result, err
		}
		rec.supersede(result.Found)
		result.Added, err = q.overwrite(ctx, old, rec.encode(), &rec, false)
		if result.Added || err != nil {
			return result, err
		}
	}
}

// supersede sets what r inherits from the item that it replaces, which is nil if there is none.
func (r *itemRecord) supersede(found *ItemInfo) {
	r.First, r.After = 0, ""
	switch {
	case found == nil:
	case found.Worker != nil: // the claim stays, so the new value is not delivered until it ends
		r.After = found.claim
	case found.Dead == "":
		r.First = found.first
	}
}

// overwrite replaces old with data, which encodes rec. It returns false without an error if the item has changed and rec was
// never stored. retried indicates that an earlier request may have written the same data.
func (q *Queue[T]) overwrite(ctx context.Context, old driver.Entry, data []byte, rec *itemRecord, retried bool) (bool, error) {
	switch present, err := q.client.swap(ctx, old, data, rec.samePut, retried); {
	case errors.Is(err, errOutcomeUnknown): // it can also match driver.ErrConflict, if a retry found the item changed
		if was := readRecord(old); old.ID != "" && was.samePut(present) { // a worker rewrote the old value, so this write failed
			return false, nil
		}
		return false, err
	case errors.Is(err, driver.ErrConflict):
		return false, nil
	case err == nil, notApplied(err):
		return err == nil, err
	default:
		return false, unconfirmedError{err}
	}
}

// itemInfo returns the description of the item in e, including its current worker.
func (q *Queue[T]) itemInfo(ctx context.Context, e driver.Entry) (*ItemInfo, error) {
	claims, err := q.client.list(ctx, driver.Scope{Space: driver.SpaceClaim, Name: e.Queue.Name})
	if err != nil {
		return nil, err
	}
	return describeItem(e, claims), nil
}

// describeItem returns the description of the item in e, given the claims on it.
func describeItem(e driver.Entry, claims []driver.Entry) *ItemInfo {
	rec := readRecord(e)
	info := rec.info(itemID(e.Queue.Name))
	if len(claims) > 0 {
		info.setWorker(readEntry(claims[0]))
	}
	return info
}

// newPutID returns a random ID for one call of Put. It only has to differ from other calls with the same item ID.
func newPutID() string { return rand.Text()[:13] + "." }

// putID returns the prefix of Write that identifies the item's Put, and that workers preserve when they rewrite the
// item. It is empty if a process of v0.0.3 or earlier has written or rewritten the item.
func (r *itemRecord) putID() string { return r.Write[:strings.IndexByte(r.Write, '.')+1] }

// samePut reports whether e originates from the same Put as r.
func (r *itemRecord) samePut(e driver.Entry) bool {
	if e.ID == "" {
		return false
	}
	stored := readRecord(e)
	if id := stored.putID(); id != "" {
		return id == r.putID()
	}
	// Compare everything that older workers preserve, because two calls can have the same owner and timestamp.
	return r.By == stored.By && r.At.Equal(stored.At) && r.Priority == stored.Priority && sameJSON(r.Value, stored.Value)
}

// sameJSON reports whether a and b are equal apart from whitespace, which workers of v0.0.1 remove.
func sameJSON(a, b []byte) bool {
	var x, y bytes.Buffer
	return bytes.Equal(a, b) || json.Compact(&x, a) == nil && json.Compact(&y, b) == nil && bytes.Equal(x.Bytes(), y.Bytes())
}
