package recipes

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	defaultMaxAttempts = 10
	// maxItemID is the greatest length of an item's ID, in bytes.
	maxItemID    = 64
	maxQueueName = driver.MaxName - len(driver.PartSeparator) - maxItemID
)

// A Queue hands out work: each item to one worker at a time. It is made by
// NewQueue, sends nothing until it is used, and needs no closing. All methods may
// be called at the same time.
//
//	item, err := queue.Take(ctx)
//	…
//	if err := work(item.Context(), item.Value); err != nil {
//		return item.Return(ctx, time.Minute)
//	}
//	return item.Ack(ctx)
//
// To stop in good order, end the context of Take, finish the item at hand or give it back with
// Release, and then close the client.
//
// # Guarantees
//
//   - An item that Put has confirmed stays until it is acknowledged, or becomes a
//     dead letter and is removed as such.
//   - At least once: an item whose worker dies, closes its client or loses its
//     session is handed out again, with the next Attempt and a larger Token.
//   - One at a time: an item's context ends before the item can be handed to
//     another, as a Hold's does.
//   - Acknowledged once: after a loss Ack and Return fail with ErrLost, and change
//     nothing of what the next worker has.
//   - Attempts are counted before the item is handed out, so that a crash counts.
//   - Items come in order of priority, the largest first, and of the moment of Put
//     within a priority. One that was returned, or whose worker died, is back in
//     its old place.
//   - Workers that find no item wait in line, and only the first of them looks for
//     items: a new item wakes one worker, however many there are.
//   - While the queue is paused (see Pause), workers wait.
//   - Of all that is put under one ID with PutOptions.Replace, the last is worked on last.
//
// # Non-guarantees
//
//   - A worker that is paused can go on working on an item after it was handed to
//     another. Let what it writes to check the Token.
//   - A worker sees the queue by way of a watch; an item put a moment ago may be
//     overtaken by one that was seen already. And so that workers don't get in each
//     other's way, an item may be overtaken by others of its priority: by twice as many
//     as other processes work on, and by 63 at the most.
//   - In the moment of Pause, for the same reason, an item can still be handed out.
//   - The end of a delay is a time of day, by the clock of who gave it, compared
//     with the clock of who takes: clocks that differ shift it by their difference.
//   - When the first worker in line dies, nobody looks for items until its session is
//     over: all others can wait for as long as the TTL, also if it had no item.
//   - An attempt can be counted that nobody got to see: its worker died, or its
//     Take ended, just then.
//
// # Costs
//
// Put is one commit, after up to two reads with PutOptions.Replace. Take is two, the
// claim and the count of the attempt, and two reads of the item; and two commits
// more if it waits in line, as the first of a process does, and each when there is
// no item or only one. Ack and Return are two. ZooKeeper adds the nodes that entries
// are kept in. The first worker in line reads the whole queue and then has a watch
// on it, which stays for two seconds after the last Take of the process; dead
// letters count as part of the queue. Queues are meant for thousands of items, not
// for millions.
//
// # Limits
//
// An item's value is at most 256 KiB as JSON, in UTF-8, with up to 200 levels of arrays and objects. Put
// refuses another with ErrInvalid; one that is in the queue already is handed out as it is.
//
// An entry that another program has left there and that is no item is a dead letter, which says why:
// workers pass over it, and Remove removes it.
type Queue[T any] struct {
	client   *Client
	name     string
	opts     QueueOptions
	template template
	turn     lockable // the line of workers

	mu       sync.Mutex
	view     *itemView // what the last watch shows; nil before the first, and after it ended
	unpaused time.Time // when the queue was last seen not to be paused; zero for never
}

// QueueOptions adjust a Queue. A nil *QueueOptions means all defaults.
type QueueOptions struct {
	// MaxAttempts is how often an item is handed out before it becomes a dead
	// letter. The worker that hands it out applies its own; let all have the same.
	// Defaults to 10.
	MaxAttempts int
}

// NewQueue makes a queue called name: 1 to 447 bytes, otherwise by the rules of
// Client.Mutex. A nil opts means all defaults. Values are stored as JSON. It sends
// nothing, and returns ErrInvalid when the name or an option is out of range.
func NewQueue[T any](c *Client, name string, opts *QueueOptions) (*Queue[T], error) {
	if err := validateName(name); err != nil {
		return nil, err
	}
	if len(name) > maxQueueName {
		return nil, &InvalidError{Field: "name", Problem: fmt.Sprintf("is %d bytes long; the maximum is %d", len(name), maxQueueName)}
	}
	q := &Queue[T]{
		client: c, name: name, opts: QueueOptions{MaxAttempts: defaultMaxAttempts},
		template: newTemplate(KindQueue, modePausable, c.opts.Owner),
		turn: lockable{
			client: c, name: name, lockStyle: &c.style,
			queue: driver.Queue{Space: driver.SpaceTurn, Name: name},
		},
	}
	switch {
	case opts == nil || opts.MaxAttempts == 0:
	case opts.MaxAttempts < 0:
		return nil, &InvalidError{Field: "QueueOptions.MaxAttempts", Problem: "must not be negative"}
	default:
		q.opts.MaxAttempts = opts.MaxAttempts
	}
	return q, nil
}

// Name is the name of the queue.
func (q *Queue[T]) Name() string { return q.name }

// item is where an item is stored.
func (q *Queue[T]) item(id string) driver.Queue {
	return driver.Queue{Space: driver.SpaceItem, Name: q.name + driver.PartSeparator + id}
}

// scope is all items of the queue, or all claims on them.
func (q *Queue[T]) scope(space string) driver.Scope {
	return driver.Scope{Space: space, Name: q.name + driver.PartSeparator, Prefix: true}
}

// Take waits for an item that is due and nobody works on, and claims it. The
// context bounds the waiting, not the work: that ends with the item's own.
//
// An item whose value is not a T becomes a dead letter, and so does one that has
// no attempt left because its worker was lost in the last.
//
// Waiting rides out failures of the service and the loss of the session. Errors
// are the context's, ErrUnavailable when no session can be opened or the item's
// state can't be read, ErrDenied, ErrSessionFull and ErrClosed.
func (q *Queue[T]) Take(ctx context.Context) (*Item[T], error) {
	t := q.client.opts.Trace
	if t == nil {
		return q.take(ctx)
	}
	w := t.wait(ctx, HoldInfo{Engine: q.client.Engine(), Kind: KindQueue, Name: q.name, Owner: q.client.opts.Owner})
	item, err := q.take(ctx)
	if err != nil {
		w.gaveUp(err)
		return nil, err
	}
	w.info.Item = item.id
	w.granted(item.hold)
	return item, nil
}

func (q *Queue[T]) take(ctx context.Context) (*Item[T], error) {
	for backoff := (retry.Backoff{}); ; backoff.Pause(ctx) {
		item, err := q.grab(ctx)
		if item == nil && err == nil {
			item, err = q.takeTurn(ctx)
		}
		var lost *LostError
		switch {
		case err == nil:
			return item, nil
		case ctx.Err() != nil:
			return nil, fmt.Errorf("take from queue %q: %w", q.name, ctx.Err())
		case !errors.As(err, &lost) || lost.Reason == LostClosed:
			return nil, fmt.Errorf("take from queue %q: %w", q.name, err)
		}
	}
}

// grabTries is how many items a worker tries to claim before it waits in line.
const grabTries = 3

// grab claims an item without waiting in line, if there are several by a watch that is there
// since an earlier Take. It returns nil if others were faster each time.
func (q *Queue[T]) grab(ctx context.Context) (*Item[T], error) {
	view := q.watch(false)
	if view == nil {
		return nil, nil
	}
	defer q.unwatch(view)
	for range grabTries {
		id := view.any(time.Now(), q.client.SessionID())
		if id == "" {
			break
		}
		view.setAside(id)
		if item, err := q.claim(ctx, view, id); item != nil || err != nil {
			return item, err
		}
	}
	return nil, nil
}

// takeTurn waits in the line of workers, and then for an item. The line keeps
// workers from running for the same item, and is not what makes a claim exclusive.
func (q *Queue[T]) takeTurn(ctx context.Context) (*Item[T], error) {
	turn, err := q.turn.lock(ctx, q.template, false)
	if err != nil {
		return nil, err
	}
	defer turn.letGo()
	view := q.watch(true)
	defer q.unwatch(view)

	looking, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(turn.ctx, cancel)()
	for {
		q.timePause(looking, view, turn)
		id, wait, changed, err := view.next(time.Now())
		if err != nil {
			return nil, err
		}
		if id != "" {
			view.setAside(id) // until the watch shows what becomes of it
			item, err := q.claim(looking, view, id)
			switch {
			case item != nil:
				return item, nil
			case turn.ctx.Err() != nil:
				return nil, context.Cause(turn.ctx)
			case err != nil:
				return nil, err
			}
			continue
		}
		timer := time.NewTimer(wait)
		select {
		case <-changed:
		case <-timer.C:
		case <-looking.Done():
		}
		timer.Stop()
		switch {
		case turn.ctx.Err() != nil:
			return nil, context.Cause(turn.ctx)
		case ctx.Err() != nil:
			return nil, ctx.Err()
		}
	}
}

// claim takes an item that the watch shows to be free. It returns nil if it isn't
// any more, or has become a dead letter.
func (q *Queue[T]) claim(ctx context.Context, view *itemView, id string) (*Item[T], error) {
	at := q.item(id)
	claims := driver.Queue{Space: driver.SpaceClaim, Name: at.Name}
	name := q.name + "/" + id
	taken, err := q.client.list(ctx, driver.Scope{Space: claims.Space, Name: claims.Name})
	if err != nil || len(taken) > 0 {
		return nil, err
	}
	// Read after the claims were seen to be gone, and swapped as it was read: a
	// worker that comes in between makes that fail.
	entry, rec, err := q.client.readItem(ctx, at)
	if err != nil || entry.ID == "" || rec.Dead != "" || rec.Due.After(time.Now()) {
		return nil, err
	}
	lock := &lockable{client: q.client, name: name, queue: claims, lockStyle: &q.client.style}
	p, err := lock.enter(ctx, q.template.at(time.Now()))
	if err != nil {
		return nil, err
	}
	if p.ahead != nil {
		p.leave()
		return nil, nil
	}
	hold, err := p.grant(ctx)
	if err != nil {
		return nil, err
	}
	if view.paused() { // since it was chosen
		hold.letGo()
		return nil, nil
	}
	item := &Item[T]{queue: q, id: id, hold: hold, rec: rec}
	invalid := decodeValue(rec.Value, &item.Value)
	switch {
	case invalid != nil:
		item.rec.Dead = readable(fmt.Sprintf("its value cannot be decoded as %T: %v", item.Value, invalid))
	case rec.Attempts >= q.opts.MaxAttempts:
		item.rec.Dead = fmt.Sprintf("its worker was lost in attempt %d", rec.Attempts)
	default:
		item.rec.Attempts++
	}
	item.rec.first(entry)
	item.entry, err = q.client.swapItem(ctx, entry, &item.rec)
	if err == nil && item.rec.Dead == "" {
		return item, nil
	}
	hold.letGo()
	if errors.Is(err, errItemChanged) {
		err = nil
	}
	return nil, err
}

// letGo unlocks in the background.
func (h *Hold) letGo() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = h.Unlock(ended) // it goes on; a hold that was lost needs nothing
}

// idOf is the ID of the item that a driver's queue stands for.
func idOf(name string) string {
	_, id, _ := strings.Cut(name, driver.PartSeparator)
	return id
}
