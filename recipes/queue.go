package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Each item is a register, and a claim is a session entry in a queue with the item's name. Idle workers wait on a
// dispatch lock, which preserves order and prevents a thundering herd:
//
//	Put:     create the item with compare-and-swap (queue_put.go)
//	Take:    acquire the dispatch lock, unless items are available
//	         let the server choose and claim items (queue_fetch.go), or pick one from a mirror (queue_mirror.go)
//	         count the attempt (queue_attempt.go); release the dispatch lock
//	Ack:     delete the item with compare-and-swap, and remove the claim (queue_item.go)
//	Return:  reschedule or dead-letter the item with compare-and-swap, and then remove the claim

const (
	defaultMaxAttempts = 10
	// maxItemID is the maximum length of an item's ID, in bytes.
	maxItemID    = 64
	maxQueueName = driver.MaxName - len(driver.PartSeparator) - maxItemID
)

// A Queue is a distributed work queue that delivers each item to one worker at a time.
//
//	err := queue.Work(ctx, func(ctx context.Context, item *recipes.Item[Email]) error {
//		return send(ctx, item.Value)
//	}, &recipes.WorkOptions{Concurrency: 8})
//
// [Queue.Work] handles retries, outages and shutdown. To write your own loop, call [Queue.Take] or
// [Queue.TakeRemaining], and settle each [Item].
//
// Create a Queue with [NewQueue]. It does not contact the backend until it is used, does not need to be
// closed, and is safe for concurrent use.
//
// # Guarantees
//
//   - Once Put has succeeded, the item stays in the queue until it is acknowledged or explicitly removed. An
//     item that runs out of attempts is kept as a dead letter.
//   - Delivery is at least once. If a worker crashes, closes its client or loses its session, its item is
//     redelivered with the next attempt number and a larger fencing token.
//   - An item has one worker at a time. As with a [Hold], its context is canceled before it can be delivered
//     to another worker.
//   - An item is acknowledged only once. After a claim is lost, Ack and Return fail with [ErrLost] and do not
//     affect the next worker.
//   - An attempt is counted before the item is delivered, so crashes count as attempts.
//   - An item that crashes its workers does not turn the items beside it into dead letters. An item is a suspect after
//     two lost attempts in a row, or after one if only one attempt remains. A client works on one suspect at a time, and
//     delays the others by up to a minute at a time, without counting an attempt.
//   - Items are delivered highest priority first, and in FIFO order within a priority. An item that is
//     returned, or whose worker crashes, keeps its original position.
//   - Idle workers form a wait queue, and only the first of them watches for items. A new item therefore
//     wakes one worker, however many there are. On SQL databases and Redis, the goroutines that share a Queue
//     wait as one worker.
//   - Workers wait while the queue is paused; see [Queue.Pause].
//   - If several values are put under one ID with PutOptions.Replace, the latest value is processed last.
//
// # Non-guarantees
//
//   - A worker whose process is paused can keep processing an item after the item was redelivered. The resource
//     that it writes to should check [Item.Token].
//   - Ordering is approximate, because concurrent workers skip the items that they would contend for. A mirroring worker
//     (see below) looks at most 63 items ahead within a priority, and may not see the latest items yet. While 64 or more
//     are available, it may also pass over a returned item for half a second.
//   - On SQL databases, ordering is also approximate just after hundreds of delayed items have become due together.
//   - An item may still be delivered just after Pause.
//   - A delay is stored as a wall-clock time from the clock of the process that set it, and is compared with
//     the worker's clock. Clock skew lengthens or shortens the delay accordingly.
//   - If the first idle worker crashes, no worker watches for items until its session expires. The other idle
//     workers can be blocked for up to the TTL, even if the crashed worker had no item.
//   - An attempt can be counted without being delivered, if the worker crashes or loses its connection at that moment.
//
// # Costs
//
//   - Put costs one commit, plus up to two reads with PutOptions.Replace. The first Put of each Queue
//     value also counts the items, as do a few later ones, so reuse the Queue.
//   - Take and Ack cost one commit each. A later attempt costs two, as do Return, Fail and Release, and every
//     step with a driver that lacks [driver.Claimer].
//   - Joining the wait queue costs two more commits.
//   - On ZooKeeper, Put and a later attempt may cost additional commits, which create parent nodes.
//
// On SQL databases and Redis, the server chooses the items, so a worker's time and memory don't depend on the backlog.
// Up to 64 concurrent calls of Take on one Queue share a commit, and so do those of Ack. No item is taken for a busy
// worker. With a backlog, Work takes the next item as it acknowledges the previous one, before it calls WorkOptions.Notify.
// That needs only one commit, except on MySQL and before PostgreSQL's schema 3.
//
// On other stores, and with an outdated SQL schema, each active worker mirrors the queue: it reads all items, and then
// watches them until shortly after its last Take. That needs about 500 bytes per item, and one or two reads per Take.
//
// # Limits
//
// By default, a queue holds up to 2 million items on SQL databases and Redis, and 100,000 on other stores; see
// QueueOptions.MaxItems.
//
// An item's value must encode to at most 256 KiB of UTF-8 JSON, nested at most 200 levels deep. Put rejects
// other values with [ErrInvalid]. An item that is already in the queue is delivered even if it exceeds these
// limits.
//
// Malformed data that another program wrote to the queue appears as a dead letter that explains the problem.
// Workers skip it, and [Queue.Remove] deletes it.
type Queue[T any] struct {
	client   *Client
	name     string
	opts     QueueOptions
	template metaTemplate
	dispatch lockable // the lock that idle workers wait on; only its holder waits for items
	fetcher  *itemFetcher
	limit    sizeLimit

	mu           sync.Mutex
	cache        *itemCache // nil while the queue is not being watched
	lastUnpaused time.Time  // when the queue was last seen unpaused; zero if never
}

// QueueOptions configures a [Queue]. A nil *QueueOptions selects the defaults.
type QueueOptions struct {
	// MaxAttempts is the number of times an item is delivered before it becomes a dead letter. Each worker
	// applies its own setting, so configure all workers alike. Defaults to 10.
	MaxAttempts int
	// MaxItems is the number of items, including dead letters, at which Put returns [ErrFull] instead of adding
	// another. Each producer applies its own setting. Defaults to [DefaultMaxDatabaseItems] on SQL databases and Redis,
	// and otherwise to [DefaultMaxItems].
	//
	// The limit is approximate. A Queue counts the items at its first Put and then only occasionally, so each
	// producer can exceed the limit by 64 items or 1%, whichever is more. After a large queue has shrunk, Put
	// may fail for another second.
	MaxItems int
}

// NewQueue returns the queue with the given name, without contacting the backend. Values are stored as JSON.
// Names follow the rules of [Client.Mutex], but are limited to 447 bytes.
//
// A nil opts selects the defaults. NewQueue returns [ErrInvalid] if the name or an option is invalid.
func NewQueue[T any](c *Client, name string, opts *QueueOptions) (*Queue[T], error) {
	if err := validateName(name); err != nil {
		return nil, err
	}
	if len(name) > maxQueueName {
		return nil, &InvalidError{Field: "name", Problem: fmt.Sprintf("is %d bytes long; the maximum is %d", len(name), maxQueueName)}
	}
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	q := &Queue[T]{
		client: c, name: name, opts: o, limit: newSizeLimit(),
		template: newTemplate(KindQueue, modePausable, c.opts.Owner),
		dispatch: lockable{
			client: c, name: name, lockConfig: &c.defaultConfig,
			queue: driver.Queue{Space: driver.SpaceTurn, Name: name},
		},
	}
	q.fetcher = &itemFetcher{client: c, name: name, template: q.template, dispatch: &q.dispatch, wake: make(chan struct{}, 1)}
	return q, nil
}

func (o *QueueOptions) withDefaults() (opts QueueOptions, err error) {
	if o != nil {
		opts = *o
	}
	switch {
	case opts.MaxAttempts < 0:
		return opts, &InvalidError{Field: "QueueOptions.MaxAttempts", Problem: "must not be negative"}
	case opts.MaxItems < 0:
		return opts, &InvalidError{Field: "QueueOptions.MaxItems", Problem: "must not be negative"}
	}
	opts.MaxAttempts = cmp.Or(opts.MaxAttempts, defaultMaxAttempts)
	return opts, nil
}

// Name returns the name of the queue.
func (q *Queue[T]) Name() string { return q.name }

// itemKey returns the register that stores an item.
func (q *Queue[T]) itemKey(id string) driver.Queue {
	return driver.Queue{Space: driver.SpaceItem, Name: q.name + driver.PartSeparator + id}
}

// scope returns a scope that selects all of the queue's items or all of its claims, depending on space.
func (q *Queue[T]) scope(space string) driver.Scope {
	return driver.Scope{Space: space, Name: q.name + driver.PartSeparator, Prefix: true}
}

// Take blocks until an item is due and unclaimed, and then claims it. It keeps waiting through backend
// failures and lost sessions. ctx limits only the wait; use [Item.Context] for the work.
//
// Take turns an item into a dead letter if its value cannot be decoded as a T, or if its worker was lost
// during the last allowed attempt.
//
// Take returns the context's error if ctx is done first, and [ErrUnavailable] if no session can be opened or
// the item's state cannot be read. Other errors are [ErrDenied], [ErrSessionFull] and [ErrClosed].
func (q *Queue[T]) Take(ctx context.Context) (*Item[T], error) {
	return q.traceTake(ctx, newTaker(false))
}

// traceTake calls take, and reports the wait and its outcome to the client's Trace.
func (q *Queue[T]) traceTake(ctx context.Context, first *taker) (*Item[T], error) {
	t := q.client.opts.Trace
	if t == nil {
		return q.take(ctx, first)
	}
	w := t.wait(ctx, HoldInfo{Engine: q.client.Engine(), Kind: KindQueue, Name: q.name, Owner: q.client.opts.Owner})
	item, err := q.take(ctx, first)
	if err != nil {
		w.gaveUp(err)
		return nil, err
	}
	w.info.Item = item.id
	w.granted(item.hold)
	return item, nil
}

// take implements Take and TakeRemaining. It starts again after a lost session.
func (q *Queue[T]) take(ctx context.Context, t *taker) (*Item[T], error) {
	for backoff := (retry.Backoff{}); ; t = newTaker(t.draining) {
		item, err := q.fetch(ctx, t)
		switch {
		case !errors.Is(err, dispatch.ErrUnsupported):
		case t.draining:
			item, err = q.drainMirror(ctx)
		default:
			item, err = q.takeFromMirror(ctx, ctx)
		}
		var lost *LostError
		switch {
		case item != nil:
			return item, nil
		case err == nil:
		case ctx.Err() != nil:
			return nil, fmt.Errorf("take from queue %q: %w", q.name, ctx.Err())
		case !errors.As(err, &lost) || lost.Reason == LostClosed:
			return nil, fmt.Errorf("take from queue %q: %w", q.name, err)
		}
		backoff.Wait(ctx)
	}
}

// itemID extracts the item ID from the name of an item's register or claim queue.
func itemID(name string) string {
	_, id, _ := strings.Cut(name, driver.PartSeparator)
	return id
}
