package recipes

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// itemRecord is the stored form of an item. Servers read some of its fields; see dispatch.Header.
type itemRecord struct {
	Write     string          `json:"write"`               // unique per write, so that a writer can recognize its own; see putID
	By        Owner           `json:"by"`                  // the producer
	At        time.Time       `json:"at"`                  // the time of the Put, by the producer's clock
	MaxItems  int             `json:"max_items,omitempty"` // the producer's limit; see Object.Usage
	Priority  int             `json:"priority,omitempty"`
	First     uint64          `json:"first,omitempty"` // the revision of the Put; 0 until the item is rewritten
	Due       time.Time       `json:"due,omitzero"`
	Attempts  int             `json:"attempts,omitempty"`
	Dead      string          `json:"dead,omitempty"` // why the item is a dead letter, or ""
	Failures  []Failure       `json:"failures,omitempty"`
	After     string          `json:"after,omitempty"`     // the ID of the claim on the item that this one replaced
	Returned  bool            `json:"returned,omitempty"`  // the worker gave the item back, so its last attempt was not lost
	Lost      int             `json:"lost,omitempty"`      // the number of consecutive lost attempts before the last one
	Claim     *lastClaim      `json:"claim,omitempty"`     // set only for a dead letter; see noteClaim
	Malformed []byte          `json:"malformed,omitempty"` // the stored data, if it was not a valid item
	Value     json.RawMessage `json:"value,omitempty"`     // see encode
}

// encode assigns a new Write ID and returns the stored form of r, or nil if r is nil. It does not check the size:
// Put has already limited the value, and the record must be able to grow as workers update it.
func (r *itemRecord) encode() []byte {
	if r == nil {
		return nil
	}
	r.Write = r.putID() + rand.Text()
	rest := *r
	rest.Value = nil
	if rest.Dead == "" {
		rest.Claim = nil
	}
	data, err := marshal(rest)
	if err != nil { // strings, numbers and times always encode
		panic(err)
	}
	return appendRawField(data, "value", r.Value) // preserves the value's exact bytes
}

// keepOrder saves the revision that determines the item's position, because each write changes the entry's
// revision.
func (r *itemRecord) keepOrder(entry driver.Entry) {
	if r.First == 0 {
		r.First = entry.Revision
	}
}

// info returns the public description of the item.
func (r *itemRecord) info(id string) *ItemInfo {
	return &ItemInfo{
		ID: id, Priority: r.Priority, Attempts: r.Attempts, By: r.By, At: r.At, Due: r.Due, Dead: deadReason(r.Dead), first: r.First,
		LastError: r.lastError(), after: r.After, maxItems: r.MaxItems,
	}
}

// readRecord decodes a stored item. An item that cannot be decoded or re-encoded is reported as a dead letter.
func readRecord(entry driver.Entry) itemRecord {
	var rec itemRecord
	problem := ""
	if err := json.Unmarshal(entry.Value, &rec); err != nil {
		problem = err.Error()
	} else if problem = cmp.Or(strictjson.TimeProblem(rec.At), strictjson.TimeProblem(rec.Due)); problem != "" {
		problem = "the item " + problem
	} else if rec.Attempts < 0 {
		problem = fmt.Sprintf("the attempt count is %d", rec.Attempts)
	} else if itemID(entry.Queue.Name) == "" {
		problem = "the ID is missing"
	}
	rec.Value = untrimmedValue(entry.Value, rec.Value)
	if problem != "" {
		rec = itemRecord{Dead: sanitize("not a valid queue item: " + problem), Malformed: entry.Value, Value: rec.Value}
	}
	rec.Failures = slices.DeleteFunc(rec.Failures, func(f Failure) bool { return strictjson.TimeProblem(f.At) != "" })
	rec.keepOrder(entry)
	return rec
}

// readItem reads an item. If the item does not exist, the returned entry has no ID.
func (c *Client) readItem(ctx context.Context, key driver.Queue) (driver.Entry, itemRecord, error) {
	entry, err := c.readValue(ctx, key)
	if err != nil || entry.ID == "" {
		return entry, itemRecord{}, err
	}
	return entry, readRecord(entry), nil
}

// errItemChanged indicates that an item was modified after this worker last read or wrote it.
var errItemChanged = errors.New("the item was claimed by another worker or removed")

// errItemGone indicates that an item no longer exists, and that it is unknown which worker removed it.
var errItemGone = errors.New("the item was removed, possibly by another worker")

// swapItem replaces an item, or deletes it if next is nil, provided that it still matches old. If the store does
// not reply, the outcome is unknown.
func (c *Client) swapItem(ctx context.Context, old driver.Entry, next *itemRecord) (driver.Entry, error) {
	entry, err := c.swapEncoded(ctx, old, next, next.encode(), false)
	if errors.Is(err, errItemGone) { // it does not matter which client removed it
		err = nil
	}
	return entry, err
}

// swapItemWithRetry is like swapItem, but retries until the store replies. See swapEncoded for retried.
func (c *Client) swapItemWithRetry(ctx context.Context, old driver.Entry, next *itemRecord, retried bool) error {
	data, warned := next.encode(), false
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		_, err := c.swapEncoded(ctx, old, next, data, retried)
		switch {
		case ctx.Err() != nil && err != nil:
			return ErrClosed
		case !errors.Is(err, ErrUnavailable):
			return err
		case errors.Is(err, driver.ErrRefused) && !warned: // the caller would only see its own timeout
			c.warn(ctx, slog.LevelWarn, "backend refused the outcome of a work item",
				fmt.Errorf("cannot store the outcome of an item of queue %q, retrying: %w", displayName(old.Queue), err))
			warned = true
		}
		retried = true
	}
}

// swapEncoded is like swapItem, but takes the encoding of next as data. retried indicates that an earlier call may
// have written the same data. It returns errItemGone if the item was to be deleted and it is unknown which client
// did so.
func (c *Client) swapEncoded(ctx context.Context, old driver.Entry, next *itemRecord, data []byte, retried bool) (driver.Entry, error) {
	isOwn := func(e driver.Entry) bool { return readRecord(e).Write == next.Write }
	current, err := c.swap(ctx, old, data, isOwn, retried)
	known := current.Queue != driver.Queue{}
	switch {
	case errors.Is(err, errOutcomeUnknown) && known && current.ID == "" && next == nil:
		return current, errItemGone
	case errors.Is(err, driver.ErrConflict), errors.Is(err, errOutcomeUnknown) && known:
		return old, errItemChanged
	case err != nil:
		return old, c.mapError(err)
	}
	return current, nil
}
