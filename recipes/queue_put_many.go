package recipes

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A PutItem is an item for [Queue.PutMany].
type PutItem[T any] struct {
	Value   T
	Options PutOptions
}

// Validate returns [ErrInvalid] if a queue would reject the item's value or options. Use it to check input that is too
// large for one call of PutMany.
func (i PutItem[T]) Validate() error {
	_, err := i.encode()
	return err
}

func (i PutItem[T]) encode() (json.RawMessage, error) {
	if err := i.Options.validate(); err != nil {
		return nil, err
	}
	return encodeValue("value", i.Value, maxValue)
}

// A PutStatus is what [Queue.PutMany] did with an item.
type PutStatus string

// The values of a PutStatus.
const (
	PutAdded   PutStatus = "added"    // the item was stored
	PutSkipped PutStatus = "skipped"  // the queue or an earlier item of the call already had the ID
	PutUnknown PutStatus = "unknown"  // the backend did not reply, so the item may have been stored
	PutNotSent PutStatus = "not sent" // the item was not stored, because PutMany stopped or the backend refused it
)

// A PutOutcome is the result of [Queue.PutMany] for one item.
type PutOutcome struct {
	ID     string // from the item's options, or generated
	Status PutStatus
}

// A PutItemError identifies the first invalid item in a call of [Queue.PutMany]. It matches [ErrInvalid].
type PutItemError struct {
	Index int   // starting at 0
	Err   error // the result of PutItem.Validate
}

// Error implements the error interface.
func (e *PutItemError) Error() string { return fmt.Sprintf("items[%d]: %v", e.Index, e.Err) }

// Unwrap returns e.Err.
func (e *PutItemError) Unwrap() error { return e.Err }

// PutMany adds items in the given order, and returns one outcome per item, even with an error. If the error is nil,
// every item was added or skipped. If an item is invalid, PutMany writes nothing and returns a [*PutItemError].
//
// PutMany is not atomic: workers can receive the first items while it is running, and it stops at the first failure. To
// continue, put the items that are [PutUnknown] or [PutNotSent] again, with the IDs from their outcomes. That creates
// no duplicate, unless an unknown item has already been acknowledged. If the queue reaches QueueOptions.MaxItems, PutMany
// adds the items that fit and returns [ErrFull]. Other errors are those of [Queue.Put].
//
// With a [driver.BatchCreator], one commit adds up to 500 items, and concurrent producers can each exceed MaxItems by
// that many. With other drivers, and with PutOptions.Replace, each item costs as much as a Put.
func (q *Queue[T]) PutMany(ctx context.Context, items []PutItem[T]) ([]PutOutcome, error) {
	p := &bulkPut[T]{queue: q, items: items, creator: q.client.store.batcher}
	err := p.prepare()
	for err == nil && p.next < len(items) {
		if err = cmp.Or(context.Cause(q.client.ctx), ctx.Err()); err == nil {
			err = p.advance(ctx)
		}
	}
	if err != nil {
		err = fmt.Errorf("put items into queue %q: %w", q.name, q.client.mapError(err))
	}
	return p.outcomes, err
}

// A bulkPut is one call of PutMany. Its slices have one element per item.
type bulkPut[T any] struct {
	queue    *Queue[T]
	creator  driver.BatchCreator // nil if each item needs its own request
	items    []PutItem[T]
	values   []json.RawMessage // nil for an item that is skipped because an earlier one has its ID
	outcomes []PutOutcome
	next     int // the items before this index are added or skipped

	putID string // shared by the items, whose IDs differ
	now   time.Time
}

// prepare assigns the IDs, and validates and encodes the values.
func (p *bulkPut[T]) prepare() error {
	p.putID, p.now = newPutID(), time.Now()
	p.outcomes, p.values = make([]PutOutcome, len(p.items)), make([]json.RawMessage, len(p.items))
	prefix := rand.Text()[:18] // consecutive IDs share the pages of a database's index
	for i := range p.items {
		if p.outcomes[i] = (PutOutcome{p.items[i].Options.ID, PutNotSent}); p.generated(i) {
			p.outcomes[i].ID = fmt.Sprintf("%s%08d", prefix, i)
		}
	}
	seen := map[string]bool{}
	for i, item := range p.items {
		value, err := item.encode()
		if err != nil {
			return &PutItemError{i, err}
		}
		if !seen[item.Options.ID] || item.Options.Replace {
			p.values[i] = value
		}
		if !p.generated(i) {
			seen[item.Options.ID] = true
		}
	}
	return nil
}

// generated reports whether an item's ID is generated, so that no other producer can have used it.
func (p *bulkPut[T]) generated(i int) bool { return p.items[i].Options.ID == "" }

func (p *bulkPut[T]) record(i int) itemRecord {
	return p.queue.newRecord(p.putID, p.now, p.values[i], &p.items[i].Options)
}

// advance puts the next item, or the next batch.
func (p *bulkPut[T]) advance(ctx context.Context) (err error) {
	switch {
	case p.values[p.next] == nil:
		p.outcomes[p.next].Status = PutSkipped
	case p.creator == nil || p.items[p.next].Options.Replace:
		err = p.putOne(ctx)
	default:
		err = p.putBatch(ctx)
	}
	for p.next < len(p.items) && (p.outcomes[p.next].Status == PutAdded || p.outcomes[p.next].Status == PutSkipped) {
		p.next++
	}
	return err
}

func (p *bulkPut[T]) putOne(ctx context.Context) error {
	outcome, rec := &p.outcomes[p.next], p.record(p.next)
	rec.Write = newPutID() // a replacement must not mistake an earlier item of this call for its own write
	result, err := p.queue.store(ctx, outcome.ID, rec, p.items[p.next].Options.Replace, false)
	switch {
	case result.Added:
		outcome.Status = PutAdded
	case err == nil:
		outcome.Status = PutSkipped
	case errors.Is(err, errOutcomeUnknown):
		outcome.Status = PutUnknown
	}
	return err
}

func (p *bulkPut[T]) putBatch(ctx context.Context) error {
	indexes, entries := p.nextBatch()
	room, err := p.queue.reserveUpTo(ctx, len(entries))
	if errors.Is(err, ErrFull) {
		return p.skipExisting(ctx, indexes, err)
	} else if err != nil {
		return err
	}
	created, err := p.creator.CreateBatch(ctx, entries[:room])
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		p.queue.limit.refund(room)
		p.creator = nil
		return nil
	case notApplied(err):
		return err
	case err != nil:
		return p.resolve(ctx, indexes[:room], err)
	}
	for k, i := range indexes[:room] {
		if p.outcomes[i].Status = PutAdded; !created[k] && !p.generated(i) {
			p.outcomes[i].Status = PutSkipped
			p.queue.limit.refund(1)
		}
	}
	return nil
}

// nextBatch returns the next items that fit into one request.
func (p *bulkPut[T]) nextBatch() (indexes []int, entries []driver.Entry) {
	most := min(len(p.items)-p.next, driver.MaxCreated)
	indexes, entries = make([]int, 0, most), make([]driver.Entry, 0, most)
	var header []byte // a record up to its value; encoding it for each item would dominate the cost
	var last PutOptions
	for i, size := p.next, 0; i < len(p.items) && len(entries) < most && !p.items[i].Options.Replace; i++ {
		if p.values[i] == nil {
			continue
		}
		if o := p.items[i].Options; header == nil || o.Priority != last.Priority || o.Delay != last.Delay {
			rec := p.record(i)
			rec.Value = nil
			header, last = bytes.TrimSuffix(rec.encode(), []byte("null}")), o
		}
		e := driver.Entry{Queue: p.queue.itemKey(p.outcomes[i].ID), Value: slices.Concat(header, p.values[i], []byte("}"))}
		if size += len(e.Queue.Name) + len(e.Value); size > driver.MaxCreatedBytes && len(entries) > 0 {
			break
		}
		indexes, entries = append(indexes, i), append(entries, e)
	}
	return indexes, entries
}

// skipExisting skips the items that a full queue already has, and returns full at the first other one.
func (p *bulkPut[T]) skipExisting(ctx context.Context, indexes []int, full error) error {
	for _, i := range indexes {
		if _, err := p.queue.insertIntoFull(ctx, p.outcomes[i].ID, false, full); err != nil {
			return err
		}
		p.outcomes[i].Status = PutSkipped
	}
	return nil
}

// resolve looks up the items of a batch that got no reply, and returns noReply if the outcome remains unknown. It does not
// resend the batch, which would repeat the items that workers have finished since.
func (p *bulkPut[T]) resolve(ctx context.Context, indexes []int, noReply error) error {
	for _, i := range indexes {
		p.outcomes[i].Status = PutUnknown
	}
	applied := false                             // a batch is atomic, so one item proves it
	for _, i := range slices.Backward(indexes) { // workers remove the last item last
		if applied && p.generated(i) {
			continue
		}
		present, err := p.queue.client.readValue(ctx, p.queue.itemKey(p.outcomes[i].ID))
		switch rec := p.record(i); {
		case err != nil:
			return noReply
		case rec.samePut(present):
			applied = true
		case present.ID != "":
			p.outcomes[i].Status = PutSkipped
		}
	}
	for _, i := range indexes {
		if p.outcomes[i].Status != PutUnknown {
			continue
		}
		if !applied {
			return noReply
		}
		p.outcomes[i].Status = PutAdded // if it is missing, a worker has finished it
	}
	return nil
}
