package recipes

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The first page has firstPageItems. Later pages are sized to hold about pageBytes.
const (
	firstPageItems = 32
	pageBytes      = 4 << 20
)

var pagedStates = []dispatch.State{dispatch.Claimed, dispatch.Ready, dispatch.Delayed, dispatch.Dead}

// scannedStates lists where Scan finds the items in each state. A claim may belong to an expired session.
var scannedStates = map[ItemState][]dispatch.State{
	"":          pagedStates,
	ItemTaken:   {dispatch.Claimed},
	ItemReady:   {dispatch.Claimed, dispatch.Ready},
	ItemDelayed: {dispatch.Claimed, dispatch.Delayed},
	ItemDead:    {dispatch.Dead},
}

var errItemState = &InvalidError{Field: "state", Problem: "must be ready, delayed, taken or dead"}

// errNotPaged means that a queue must be read at once, because it is small or the store has no pages.
var errNotPaged = errors.New("the queue is not read in pages")

// Scan streams the items in the given state, or all items and dead letters if state is "".
//
// On SQL databases and Redis, it reads a queue with more than [LargeQueue] items in pages, so its memory use is bounded. It
// then yields the taken items, the ready items, the delayed items by due time, and the dead letters. An item that changes or
// becomes due around the time of the scan may be missed or repeated. Otherwise, the order and cost are those of [Queue.Items].
//
// An error ends the sequence. It is [ErrInvalid] or one of the errors of [Queue.List].
func (q *Queue[T]) Scan(ctx context.Context, state ItemState) iter.Seq2[QueuedItem[T], error] {
	return func(yield func(QueuedItem[T], error) bool) {
		states, ok := scannedStates[state]
		if !ok {
			yield(QueuedItem[T]{}, errItemState)
			return
		}
		now := time.Now()
		visit := func(item QueuedItem[T]) bool { return state != "" && item.State(now) != state || yield(item, nil) }
		err := q.scanPages(ctx, states, now, visit)
		if errors.Is(err, errNotPaged) {
			var items []QueuedItem[T]
			items, err = q.read(ctx, q.scope(driver.SpaceItem), q.scope(driver.SpaceClaim))
			for _, item := range items {
				if !visit(item) {
					return
				}
			}
		}
		if err != nil {
			yield(QueuedItem[T]{}, fmt.Errorf("list queue %q: %w", q.name, err))
		}
	}
}

// scanPages calls visit for the items in the given states until it returns false.
func (q *Queue[T]) scanPages(ctx context.Context, states []dispatch.State, now time.Time, visit func(QueuedItem[T]) bool) error {
	claimed := map[string]bool{} // these items often move on to a later state
	for page, err := range q.client.itemPages(ctx, dispatch.Page{Queue: q.name, Now: now}, states) {
		var claims *queueModel
		if err == nil && page.state == dispatch.Claimed {
			claims, err = q.readClaims(ctx)
		}
		if err != nil {
			return err
		}
		for _, e := range page.items {
			item := decodeItem[T](e, claims)
			if claimed[item.ID] {
				continue
			}
			if page.state == dispatch.Claimed {
				claimed[item.ID] = true
			}
			if !visit(item) {
				return nil
			}
		}
	}
	return nil
}

// readClaims returns a model that has only the queue's claims.
func (q *Queue[T]) readClaims(ctx context.Context) (*queueModel, error) {
	claims, err := q.client.list(ctx, q.scope(driver.SpaceClaim))
	m := newQueueModel()
	for _, e := range claims {
		m.put(e, itemID(e.Queue.Name))
	}
	return m, err
}

// decodeItem returns a stored item with its worker from m, which may be nil.
func decodeItem[T any](e driver.Entry, m *queueModel) QueuedItem[T] {
	rec, id := readRecord(e), itemID(e.Queue.Name)
	info := rec.info(id)
	if m != nil && m.claims[id] != nil {
		info.setWorker(m.claims[id].Entries()[0])
	}
	return newQueuedItem[T](info, rec)
}

type itemPage struct {
	state dispatch.State
	items []driver.Entry
}

// itemPages yields the nonempty pages of a large queue, state by state. It yields errNotPaged only as its first element.
func (c *Client) itemPages(ctx context.Context, request dispatch.Page, states []dispatch.State) iter.Seq2[itemPage, error] {
	return func(yield func(itemPage, error) bool) {
		if err := c.checkPaged(ctx, request.Queue); err != nil {
			yield(itemPage{}, err)
			return
		}
		started := false
		for _, request.State = range states {
			request.Limit = firstPageItems
			for more := true; more; more = request.Cursor != "" {
				items, next, err := c.readPage(ctx, request)
				if errors.Is(err, dispatch.ErrUnsupported) && !started {
					err = errNotPaged
				}
				request.Cursor = next
				if err == nil && len(items) == 0 {
					continue
				}
				if !yield(itemPage{request.State, items}, err) || err != nil {
					return
				}
				started, request.Limit = true, nextPageLimit(items)
			}
		}
	}
}

// readPage returns one page and the cursor after it.
func (c *Client) readPage(ctx context.Context, request dispatch.Page) (items []driver.Entry, next string, err error) {
	items, err = readUntilClosed(ctx, c, func(ctx context.Context) (items []driver.Entry, err error) {
		items, next, err = c.store.inspector.PageItems(ctx, request)
		return items, err
	})
	return items, next, err
}

// checkPaged returns errNotPaged unless the queue is large and the store may have pages.
func (c *Client) checkPaged(ctx context.Context, queue string) error {
	if c.store == nil || c.store.inspector == nil {
		return errNotPaged
	}
	n, err := c.count(ctx, Filter{Name: queue}.scope(space{name: driver.SpaceItem, parts: true}), LargeQueue)
	if err == nil && n <= LargeQueue {
		return errNotPaged
	}
	return err
}

func nextPageLimit(page []driver.Entry) int {
	size := 0
	for _, e := range page {
		size += len(e.Value)
	}
	return min(pageBytes/(size/len(page)+1)+1, dispatch.MaxPage)
}
