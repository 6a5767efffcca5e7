package recipes

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An Item is a queue item that this worker has claimed with [Queue.Take]. The claim lasts until Ack, Return,
// Fail or Release succeeds, or until it is lost. An Item is safe for concurrent use.
type Item[T any] struct {
	// Value is the value that was passed to Put.
	Value T

	queue *Queue[T]
	id    string
	hold  *Hold        // of the claim
	entry driver.Entry // with the attempt counted
	rec   itemRecord

	mu       sync.Mutex
	settled  bool      // Ack, Return or Release has succeeded
	settling *settling // nil while neither is under way
}

// A settling is an Ack, Return or Release that is under way. err is set before done is closed.
type settling struct {
	done chan struct{}
	err  error
}

// ID returns the item's ID, as returned by Put.
func (i *Item[T]) ID() string { return i.id }

// Attempt returns how many times the item has been delivered, including this delivery. The first attempt is
// 1.
func (i *Item[T]) Attempt() int { return i.rec.Attempts }

// Context returns a context that is canceled when the claim is lost, or when Ack, Return, Fail or Release
// succeeds. On a loss, it is canceled before the item can be delivered to another worker, and [context.Cause]
// returns a [*LostError]. The context inherits the values of the context passed to Take.
func (i *Item[T]) Context() context.Context { return i.hold.ctx }

// Deadline returns the time at which the claim will be lost unless a renewal succeeds.
func (i *Item[T]) Deadline() time.Time { return i.hold.Deadline() }

// Token returns the claim's fencing token, which is larger than that of every earlier attempt for this item.
// See [Hold.Token].
func (i *Item[T]) Token() uint64 { return i.hold.Token() }

// Ack marks the item as done and removes it from the queue.
//
// Once Ack, Return, Fail or Release has succeeded, further calls to any of them do nothing and return nil. If
// one of them is in progress, a concurrent call waits for its result.
//
// If the claim was lost, Ack returns [ErrLost] without affecting the next worker, and the item may be
// processed again. Ack also returns ErrLost if the claim was lost and the item is gone, but it is unknown
// which worker removed it. In that case another worker may have repeated the work.
//
// If ctx is done before the outcome is known, the error matches both [ErrUnavailable] and the context's
// error. The acknowledgement then continues in the background until the backend replies or the client is
// closed. Other errors are [ErrDenied], after which Ack can be retried, and [ErrClosed].
func (i *Item[T]) Ack(ctx context.Context) error {
	return i.settle(ctx, "acknowledge", func() *itemRecord { return nil })
}

// Return gives the item back to the queue, to be redelivered at its original position after delay. If no
// attempts remain, the item becomes a dead letter. To record why the attempt failed, use [Item.Fail] instead.
//
// Return returns [ErrInvalid] if delay is negative. Other errors are those of [Item.Ack].
func (i *Item[T]) Return(ctx context.Context, delay time.Duration) error {
	return i.giveBack(ctx, delay, nil)
}

// giveBack gives the item back after an attempt that has failed, and maybe says why.
func (i *Item[T]) giveBack(ctx context.Context, delay time.Duration, why *Failure) error {
	if delay < 0 {
		return &InvalidError{Field: "delay", Problem: "must not be negative"}
	}
	return i.settle(ctx, "return", func() *itemRecord {
		rec := i.rec
		last := rec.Attempts >= i.queue.opts.MaxAttempts
		switch {
		case why != nil:
			f := why.stored(rec.Attempts, i.queue.client.opts.Owner)
			rec.Failures = withFailure(rec.Failures, f)
			if last {
				rec.Dead = readable(fmt.Sprintf("%s%d: %s", failedIn, rec.Attempts, f.Error))
			}
		case last:
			rec.Dead = fmt.Sprintf("returned by the worker on attempt %d", rec.Attempts)
		}
		rec.Due = time.Time{} // without a delay no clock matters
		if delay > 0 {
			rec.Due = time.Now().UTC().Add(delay)
		}
		return &rec
	})
}

// Release gives the item back to the queue without counting the attempt. Use it when the worker has to stop,
// not when the item failed. In other respects it behaves like [Item.Return] with no delay.
func (i *Item[T]) Release(ctx context.Context) error {
	return i.settle(ctx, "release", func() *itemRecord {
		rec := i.rec
		rec.Attempts--
		rec.Due = time.Time{}
		return &rec
	})
}

// settle has the service told what becomes of the item, nil for its removal, and waits for
// that.
func (i *Item[T]) settle(ctx context.Context, what string, next func() *itemRecord) error {
	err := i.told(ctx, next)
	if err != nil {
		return fmt.Errorf("%s item %s of queue %q: %w", what, i.id, i.queue.name, err)
	}
	return nil
}

func (i *Item[T]) told(ctx context.Context, next func() *itemRecord) error {
	s, err := i.tell(next)
	if s == nil {
		return err
	}
	select {
	case <-s.done:
	default:
		select {
		case <-s.done:
		case <-ctx.Done():
			if lost := context.Cause(i.hold.ctx); errors.Is(lost, ErrLost) {
				return lost
			}
			return fmt.Errorf("%w: not confirmed yet, continuing in the background: %w", ErrUnavailable, ctx.Err())
		}
	}
	return s.err
}

// tell begins to write what becomes of the item, or returns what is under way. It
// returns neither if there is nothing to do.
func (i *Item[T]) tell(next func() *itemRecord) (*settling, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.settled || i.settling != nil {
		return i.settling, nil
	}
	if err := i.lost(); err != nil {
		return nil, err
	}
	s, rec := &settling{done: make(chan struct{})}, next()
	if !i.queue.client.start(func() {
		defer close(s.done)
		s.err = i.write(rec)
		i.mu.Lock()
		defer i.mu.Unlock()
		i.settled, i.settling = s.err == nil, nil
	}) {
		return nil, ErrClosed
	}
	i.settling = s
	return s, nil
}

// write writes what becomes of the item, and gives up the claim. That its session has
// ended does not matter while nobody else has claimed the item.
func (i *Item[T]) write(rec *itemRecord) error {
	c := i.queue.client
	err := c.insistOnItem(c.ctx, i.entry, rec)
	if t := i.hold.traced.Load(); t != nil {
		t.back.Store(rec != nil)
	}
	switch {
	case errors.Is(err, errItemGone):
		// While the claim is there nobody else has had one, so it was this worker who has
		// removed the item.
		lost := i.claimLost()
		if i.hold.letGo(); lost != nil {
			return fmt.Errorf("%w: %w", lost, errItemGone)
		}
	case errors.Is(err, errItemChanged):
		// While the claim is there, only a Put that replaces the item changes it, which settles the old one.
		if i.claimLost() != nil {
			i.hold.letGo()
			return i.hold.lock.lostError(LostUnknown, errItemChanged)
		}
		_ = i.hold.Unlock(c.ctx) // as below
	case err != nil:
		return err
	case rec == nil:
		i.hold.letGo()
	default: // it can be handed out again once the claim is gone
		_ = i.hold.Unlock(c.ctx) // a claim that is lost is gone too
	}
	return nil
}

// claimLost asks the service whether the claim was lost, until it tells or the session has
// ended.
func (i *Item[T]) claimLost() error {
	s := i.hold.place.session
	for backoff := (retry.Backoff{}); ; backoff.Pause(s.ctx) {
		if err := i.lost(); err != nil {
			return err
		}
		if known, why := i.hold.place.whyMissing(s.ctx); why != nil {
			return why
		} else if known {
			return i.lost()
		}
	}
}

// lost is why the claim was lost, or nil.
func (i *Item[T]) lost() error {
	if i.hold.ctx.Err() == nil {
		return nil
	}
	if cause := context.Cause(i.hold.ctx); errors.Is(cause, ErrLost) {
		return cause
	}
	return i.hold.lock.lostError(LostUnknown, nil) // let go of after a conflict
}

// itemRecord is an item as it is stored.
type itemRecord struct {
	Write    string          `json:"write"` // new for each write, so that a writer recognises its own
	By       Owner           `json:"by"`    // who put it
	At       time.Time       `json:"at"`    // when, by the clock of By
	Priority int             `json:"priority,omitempty"`
	First    uint64          `json:"first,omitempty"` // revision of the put; 0 until it is written again
	Due      time.Time       `json:"due,omitzero"`
	Attempts int             `json:"attempts,omitempty"`
	Dead     string          `json:"dead,omitempty"` // why it is a dead letter, or ""
	Failures []Failure       `json:"failures,omitempty"`
	After    string          `json:"after,omitempty"` // the claim of the worker that had the item which this one has replaced
	Value    json.RawMessage `json:"value,omitempty"` // see encode
}

// encode gives the record a new Write. Its size is not checked: Put has bounded the value, and what
// is noted when the item is taken makes it larger. Of nil, which stands for no item, there is nothing
// to store.
func (r *itemRecord) encode() []byte {
	if r == nil {
		return nil
	}
	r.Write = rand.Text()
	rest := *r
	rest.Value = nil
	data, err := marshal(rest)
	if err != nil { // strings, numbers and times always encode
		panic(err)
	}
	return withLast(data, "value", r.Value) // which keeps its bytes
}

// first keeps the revision that orders the item, which a write changes.
func (r *itemRecord) first(entry driver.Entry) {
	if r.First == 0 {
		r.First = entry.Revision
	}
}

// info is what the item shows of itself.
func (r *itemRecord) info(id string) *ItemInfo {
	return &ItemInfo{
		ID: id, Priority: r.Priority, Attempts: r.Attempts, By: r.By, At: r.At, Due: r.Due, Dead: deadReason(r.Dead), first: r.First,
		LastError: r.lastError(), after: r.After,
	}
}

// before orders items.
func (r *itemRecord) before(o *itemRecord) int {
	if r.Priority != o.Priority {
		return cmp.Compare(o.Priority, r.Priority)
	}
	return cmp.Compare(r.First, o.First)
}

// readRecord reads a stored item. One that can't be read, or not be written again, is a dead letter.
func readRecord(entry driver.Entry) itemRecord {
	var rec itemRecord
	problem := ""
	if err := json.Unmarshal(entry.Value, &rec); err != nil {
		problem = err.Error()
	} else if problem = cmp.Or(strictjson.TimeProblem(rec.At), strictjson.TimeProblem(rec.Due)); problem != "" {
		problem = "the item " + problem
	} else if rec.Attempts < 0 {
		problem = fmt.Sprintf("the attempt count is %d", rec.Attempts)
	} else if idOf(entry.Queue.Name) == "" {
		problem = "the ID is missing"
	}
	if problem != "" {
		rec = itemRecord{Dead: readable("not a valid queue item: " + problem), Value: rec.Value}
	}
	rec.Failures = slices.DeleteFunc(rec.Failures, func(f Failure) bool { return strictjson.TimeProblem(f.At) != "" })
	rec.first(entry)
	return rec
}

// An itemState is an item without its value and what was said of it.
type itemState itemRecord

func (itemState) summary(Object, time.Time) string { return "" }

func readItemState(e driver.Entry) State {
	rec := readRecord(e)
	rec.Value, rec.Failures = nil, nil
	return itemState(rec)
}

// readItem reads an item; one that does not exist has no ID.
func (c *Client) readItem(ctx context.Context, at driver.Queue) (driver.Entry, itemRecord, error) {
	entry, err := c.value(ctx, at)
	if err != nil || entry.ID == "" {
		return entry, itemRecord{}, err
	}
	return entry, readRecord(entry), nil
}

// errItemChanged says that an item is not as its worker left it.
var errItemChanged = errors.New("the item was claimed by another worker or removed")

// errItemGone says that an item is not there any more, removed by this worker or by another.
var errItemGone = errors.New("the item was removed, possibly by another worker")

// swapItem writes an item, or removes it if next is nil, provided that it is still
// as old says. If the service does not answer, the outcome is unknown.
func (c *Client) swapItem(ctx context.Context, old driver.Entry, next *itemRecord) (driver.Entry, error) {
	entry, err := c.swapEncoded(ctx, old, next, next.encode(), false)
	if errors.Is(err, errItemGone) { // which is all that was wanted
		err = nil
	}
	return entry, err
}

// insistOnItem is swapItem until the service answers.
func (c *Client) insistOnItem(ctx context.Context, old driver.Entry, next *itemRecord) error {
	data := next.encode()
	again := false
	for backoff := (retry.Backoff{}); ; backoff.Pause(ctx) {
		_, err := c.swapEncoded(ctx, old, next, data, again)
		switch {
		case ctx.Err() != nil && err != nil:
			return ErrClosed
		case !errors.Is(err, ErrUnavailable):
			return err
		}
		again = true
	}
}

// swapEncoded writes an item that was encoded. An earlier call may have done so if it is again. A
// removal of which it is not known who has done it is errItemGone.
func (c *Client) swapEncoded(ctx context.Context, old driver.Entry, next *itemRecord, data []byte, again bool) (driver.Entry, error) {
	mine := func(e driver.Entry) bool { return readRecord(e).Write == next.Write }
	present, err := c.swap(ctx, old, data, mine, again)
	known := present.Queue != driver.Queue{}
	switch {
	case errors.Is(err, errUnsettled) && known && present.ID == "" && next == nil:
		return present, errItemGone
	case errors.Is(err, driver.ErrConflict), errors.Is(err, errUnsettled) && known:
		return old, errItemChanged
	case err != nil:
		return old, c.fault(err)
	}
	return present, nil
}
