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
	"strconv"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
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
	PutAdded    PutStatus = "added"    // the item was stored
	PutSkipped  PutStatus = "skipped"  // the queue or an earlier item of the call already had the ID and the value
	PutConflict PutStatus = "conflict" // the item was not stored, because its ID already had a different value
	PutUnknown  PutStatus = "unknown"  // the backend did not reply, so the item may have been stored
	PutNotSent  PutStatus = "not sent" // the item was not stored, because PutMany stopped or the backend refused it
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
// every item was added or skipped. If an item is invalid, PutMany writes nothing and returns a [*PutItemError]. If an item is
// a [PutConflict], PutMany continues with the others, and then returns [ErrConflict]. Each ID that exists costs one read.
//
// PutMany is not atomic: workers can receive the first items while it is running, and it stops at the first failure. To
// continue, put the items that are [PutUnknown] or [PutNotSent] again, with the IDs from their outcomes. That creates
// no duplicate, unless an unknown item has already been acknowledged. If the queue reaches QueueOptions.MaxItems, PutMany
// adds the items that fit and returns [ErrFull]. Other errors are those of [Queue.Put].
//
// One commit writes up to 500 items, and concurrent producers can each exceed MaxItems by that many. On etcd and ZooKeeper,
// new items share a commit only while their IDs ascend, as generated IDs do. An ID that repeats with PutOptions.Replace starts
// a new commit. An item needs its own commit if it replaces another on MySQL, if the client is from zk.Open, or if a
// third-party driver is not a [driver.BatchCreator].
func (q *Queue[T]) PutMany(ctx context.Context, items []PutItem[T]) ([]PutOutcome, error) {
	p := &bulkPut[T]{queue: q, items: items, creator: q.client.store.batcher, swapper: q.client.store.swapper}
	err := p.prepare()
	for err == nil && p.next < len(items) {
		if err = p.interrupted(ctx); err == nil {
			err = p.advance(ctx)
		}
	}
	if err == nil {
		err = p.firstConflict()
	}
	if err != nil {
		err = fmt.Errorf("put items into queue %q: %w", q.name, q.client.mapError(err))
	}
	return p.outcomes, err
}

// firstConflict returns the error for the first item that is a PutConflict, or nil.
func (p *bulkPut[T]) firstConflict() error {
	i := slices.IndexFunc(p.outcomes, func(o PutOutcome) bool { return o.Status == PutConflict })
	if i < 0 {
		return nil
	}
	return fmt.Errorf("item %s: %w", p.outcomes[i].ID, errOtherValue)
}

// A bulkPut is one call of PutMany. Its slices have one element per item.
type bulkPut[T any] struct {
	queue    *Queue[T]
	creator  driver.BatchCreator // nil if the driver has none, or has declined
	swapper  batch.Store         // likewise
	items    []PutItem[T]
	values   []json.RawMessage
	outcomes []PutOutcome
	repeats  map[int]int // for an item whose ID repeats, the index of the last earlier item that writes that ID
	next     int         // the items before this index are done

	putID string // shared by the items; see replacementTag
	now   time.Time
}

// prepare assigns the IDs, and validates and encodes the values.
func (p *bulkPut[T]) prepare() error {
	p.putID, p.now = newPutID(), time.Now()
	p.outcomes, p.values = make([]PutOutcome, len(p.items)), make([]json.RawMessage, len(p.items))
	prefix := rand.Text()[:18] // consecutive IDs share the pages of a database's index
	for i := range p.items {
		p.outcomes[i] = (PutOutcome{p.items[i].Options.ID, PutNotSent})
		if p.generated(i) {
			p.outcomes[i].ID = fmt.Sprintf("%s%08d", prefix, i)
		}
	}
	written := map[string]int{}
	p.repeats = map[int]int{}
	for i, item := range p.items {
		value, err := item.encode()
		if err != nil {
			return &PutItemError{i, err}
		}
		p.values[i] = value
		if earlier, ok := written[item.Options.ID]; ok {
			p.repeats[i] = earlier
		}
		if !p.generated(i) && !p.duplicate(i) {
			written[item.Options.ID] = i
		}
	}
	return nil
}

// duplicate reports whether an item is never sent, because an earlier one has its ID.
func (p *bulkPut[T]) duplicate(i int) bool {
	_, repeats := p.repeats[i]
	return repeats && !p.items[i].Options.Replace
}

// duplicateStatus returns the status of a duplicate whose earlier item is done.
func (p *bulkPut[T]) duplicateStatus(i int) PutStatus {
	earlier := p.repeats[i]
	if p.outcomes[earlier].Status == PutConflict && !p.items[i].Options.KeepExisting {
		return PutConflict
	}
	return p.statusBeside(i, p.values[earlier])
}

// statusBeside returns the status of an item whose ID already has the value existing.
func (p *bulkPut[T]) statusBeside(i int, existing json.RawMessage) PutStatus {
	if p.items[i].Options.conflicts(p.values[i], existing) {
		return PutConflict
	}
	return PutSkipped
}

// generated reports whether an item's ID is generated, so that no other producer can have used it.
func (p *bulkPut[T]) generated(i int) bool { return p.items[i].Options.ID == "" }

func (p *bulkPut[T]) record(i int) itemRecord {
	return p.queue.newRecord(p.replacementTag(i)+p.putID, p.now, p.values[i], &p.items[i].Options)
}

// replacementTag gives a replacement its own put ID, so that it does not mistake an earlier item of this call for its own write.
func (p *bulkPut[T]) replacementTag(i int) string {
	if !p.items[i].Options.Replace {
		return ""
	}
	return strconv.Itoa(i) + "-"
}

// advance puts the next item, or the next group of items.
func (p *bulkPut[T]) advance(ctx context.Context) (err error) {
	switch {
	case p.duplicate(p.next):
		p.outcomes[p.next].Status = p.duplicateStatus(p.next)
	case !p.batches():
		err = p.putOne(ctx, p.next)
	default:
		err = p.putGroup(ctx, p.nextGroup())
	}
	for p.next < len(p.items) && p.done(p.next) {
		p.next++
	}
	return err
}

func (p *bulkPut[T]) batches() bool { return p.creator != nil || p.swapper != nil }

func (p *bulkPut[T]) done(i int) bool {
	return p.outcomes[i].Status != PutNotSent && p.outcomes[i].Status != PutUnknown
}

func (p *bulkPut[T]) interrupted(ctx context.Context) error {
	return cmp.Or(context.Cause(p.queue.client.ctx), ctx.Err())
}

func (p *bulkPut[T]) putOne(ctx context.Context, i int) error {
	outcome, rec := &p.outcomes[i], p.record(i)
	result, err := p.queue.store(ctx, outcome.ID, rec, &p.items[i].Options, false)
	switch {
	case result.Added:
		outcome.Status = PutAdded
	case err == nil:
		outcome.Status = PutSkipped
	case errors.Is(err, errOtherValue):
		outcome.Status = PutConflict
		return nil
	case errors.Is(err, errOutcomeUnknown):
		outcome.Status = PutUnknown
	}
	return err
}

// nextGroup returns the next items that have distinct IDs and are within the limits of driver.BatchCreator. It encodes those
// that replace nothing.
func (p *bulkPut[T]) nextGroup() (g putGroup) {
	most := min(len(p.items)-p.next, driver.MaxCreated)
	g.indexes, g.swaps = make([]int, 0, most), make([]batch.Swap, 0, most)
	var header []byte // a record up to its value; encoding it for each item would dominate the cost
	var last PutOptions
	for i, size := p.next, 0; i < len(p.items) && len(g.swaps) < most; i++ {
		if p.duplicate(i) {
			continue
		}
		if earlier, ok := p.repeats[i]; ok && earlier >= p.next {
			break
		}
		o := p.items[i].Options
		if header == nil || o.Priority != last.Priority || o.Delay != last.Delay {
			rec := p.queue.newRecord(p.putID, p.now, nil, &o)
			header, last = bytes.TrimSuffix(rec.encode(), []byte("null}")), o
		}
		swap := batch.Swap{Old: driver.Entry{Queue: p.queue.itemKey(p.outcomes[i].ID)}}
		size += len(swap.Old.Queue.Name) + len(header) + len(p.replacementTag(i)) + len(p.values[i]) + len("}")
		if size > driver.MaxCreatedBytes && len(g.swaps) > 0 {
			break
		}
		if !o.Replace {
			swap.Value = slices.Concat(header, p.values[i], []byte("}"))
		}
		g.indexes, g.swaps = append(g.indexes, i), append(g.swaps, swap)
	}
	return g
}
