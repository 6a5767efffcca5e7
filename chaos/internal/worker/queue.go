package worker

import (
	"context"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// produceAndConsume processes one or a few items, and puts more once it has acknowledged as many as it has put. The queue thus has
// about two items per loop.
func (l *loop) produceAndConsume(ctx context.Context, q *recipes.Queue[int]) {
	if l.itemsAhead == 0 {
		l.itemsAhead = 1 + l.rand.IntN(3)
		l.put(ctx, q, l.itemsAhead)
	}
	if l.itemsAhead > 1 && l.oneIn(3) {
		l.itemsAhead -= l.consumeWithWork(ctx, q, l.itemsAhead)
		return
	}
	switch outcome := l.consume(ctx, q); {
	case outcome == Acknowledged:
		l.itemsAhead--
	case outcome == 0 && l.isShort(ctx, q):
		l.itemsAhead = 0
	}
}

// minQueueLen equals the default number of workers.
const minQueueLen = 4

// isShort reports whether the queue is known to have fewer than minQueueLen items. That happens when workers are killed
// before they replace an item.
func (l *loop) isShort(ctx context.Context, q *recipes.Queue[int]) bool {
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	n, err := q.Len(ctx)
	return err == nil && n < minQueueLen
}

// put adds n items. It sometimes uses PutMany for one.
func (l *loop) put(ctx context.Context, q *recipes.Queue[int], n int) {
	events, items := make([]history.Event, n), make([]recipes.PutItem[int], n)
	for i := range events {
		op := l.ops.Add(1)
		id := fmt.Sprintf("%s-%d", l.config.Proc, op)
		events[i] = history.Event{Loop: l.name, Op: op, Kind: history.Queue, Name: q.Name(), Type: history.Putting, ID: id}
		items[i] = recipes.PutItem[int]{Value: int(op), Options: recipes.PutOptions{ID: id, Delay: l.itemDelay()}}
		l.log.Add(events[i])
	}
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	var err error
	outcomes := make([]recipes.PutOutcome, n)
	switch {
	case l.oneIn(4):
		outcomes, err = l.replaceDrafts(ctx, q, items, events)
	case n > 1 || l.oneIn(4):
		outcomes, err = q.PutMany(ctx, items)
	default:
		_, err = q.Put(ctx, items[0].Value, &items[0].Options)
	}
	for i, e := range events {
		e.Type = history.Put
		if err != nil && outcomes[i].Status != recipes.PutAdded {
			e.Err = l.errorText(err)
		}
		l.log.Add(e)
	}
}

// draftSuffix distinguishes a draft from the item that replaces it. The history treats a draft as an item whose put was not confirmed.
const draftSuffix = "-draft"

// replaceDrafts puts a draft, which has a negative value, for most items. The same call then puts the items with Replace.
func (l *loop) replaceDrafts(ctx context.Context, q *recipes.Queue[int], items []recipes.PutItem[int], events []history.Event) ([]recipes.PutOutcome, error) {
	var drafts []recipes.PutItem[int]
	for i, e := range events {
		items[i].Options.Replace = true
		if i == 0 || !l.oneIn(3) {
			drafts = append(drafts, recipes.PutItem[int]{Value: -1, Options: recipes.PutOptions{ID: e.ID}})
			e.ID += draftSuffix
			l.log.Add(e)
		}
	}
	outcomes, err := q.PutMany(ctx, append(drafts, items...))
	return outcomes[len(drafts):], err
}

// itemDelay returns an occasional delay, unless a shifted clock could turn it into a day.
func (l *loop) itemDelay() time.Duration {
	if l.config.ExactClocks && l.oneIn(4) {
		return 100 * time.Millisecond
	}
	return 0
}

// consume takes an item, works on it, and acknowledges or returns it. The result is Acknowledged, Returned, or 0 if no
// item was taken.
func (l *loop) consume(ctx context.Context, q *recipes.Queue[int]) int64 {
	e := history.Event{Loop: l.name, Op: l.ops.Add(1), Kind: history.Queue, Name: q.Name(), Type: history.Called}
	l.log.Add(e)
	takeCtx, cancel := l.limitWait(ctx, takeTimeout)
	defer cancel()
	item, err := q.Take(takeCtx)
	if err != nil {
		l.recordFailure(ctx, e, err)
		return 0
	}
	e = describeItem(e, item)
	defer l.recordGrant(item.Context(), e)()
	l.work(item.Context())
	if l.oneIn(10) {
		e.Value = Returned
		delay := l.itemDelay()
		l.release(e, func(ctx context.Context) error { return item.Return(ctx, delay) })
		return Returned
	}
	e.Value = Acknowledged
	l.release(e, item.Ack)
	return Acknowledged
}

// describeItem adds a claimed item to an event.
func describeItem(e history.Event, item *recipes.Item[int]) history.Event {
	e.ID, e.Token, e.N = item.ID(), item.Token(), item.Attempt()
	if item.Value < 0 {
		e.ID += draftSuffix
	}
	return e
}

// The outcomes of processing an item, which are stored in the Value of [history.Release] and
// [history.Released] events.
const (
	Acknowledged = 1
	Returned     = 2
)

// Drain is the kind of loop that processes the remaining items in a queue and then exits.
const Drain = "drain"

// drainTimeout is how long drain waits for items that are unavailable or claimed by another worker.
const drainTimeout = 20 * time.Second

// drain processes items until the queue is empty, or until it has received none for drainTimeout.
func (p *Process) drain(ctx context.Context, name string) error {
	q, err := recipes.NewQueue[int](p.client, name, &recipes.QueueOptions{MaxAttempts: 1000})
	if err != nil {
		return err
	}
	l := newLoop(p, Loop{Kind: history.Queue, Name: name}, 0)
	for last := time.Now(); time.Since(last) < drainTimeout; {
		n, err := q.Len(ctx)
		if err != nil || n == 0 {
			return err
		}
		if l.consume(ctx, q) != 0 {
			last = time.Now()
		}
	}
	return nil // the harness reports any remaining items
}
