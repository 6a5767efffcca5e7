package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

const defaultFindLimit = 100

// FindOptions configures [Queue.Find].
type FindOptions[T any] struct {
	State ItemState // "" for all items and dead letters
	// Match selects items. Nil selects all. It may be called more than once for an item, but not concurrently.
	Match  func(QueuedItem[T]) bool
	Limit  int    // the maximum number of items to return; the default is 100
	Cursor string // the Next of an earlier result for the same State, or an ItemInfo.Cursor; "" for the start
	// Stop is optional. It is called between the pages of a queue that is read in pages, and ends the search early by
	// returning true.
	Stop func() bool
}

// FoundItems is the result of [Queue.Find].
type FoundItems[T any] struct {
	Items    []QueuedItem[T]
	Examined int // the number of items that were searched
	// Next is the cursor that continues the search, or "" if it reached the end. It is safe in a URL.
	Next string
}

// Find returns the next items that match, in the order of [Queue.Scan]. An item that changes its state during a search may
// be missed or repeated, but changes to other items do not affect it. opts may be nil.
//
// On SQL databases and Redis, Find reads a queue with more than [LargeQueue] items in pages, from the cursor until it has
// enough matches. Otherwise, each call reads all items, but retains only those that it returns.
//
// It returns [ErrInvalid] or one of the errors of [Queue.List].
func (q *Queue[T]) Find(ctx context.Context, opts *FindOptions[T]) (FoundItems[T], error) {
	f := itemFinder[T]{queue: q, now: time.Now()}
	if opts != nil {
		f.FindOptions = *opts
	}
	f.Limit = cmp.Or(f.Limit, defaultFindLimit)
	var found FoundItems[T]
	var err error
	f.from, err = parseItemCursor(f.Cursor)
	switch {
	case scannedStates[f.State] == nil:
		return found, errItemState
	case f.Limit < 0:
		return found, &InvalidError{Field: "Limit", Problem: "is negative"}
	case err != nil, f.from.state != "" && !slices.Contains(scannedStates[f.State], f.from.state):
		return found, errItemCursor
	case f.from.state == "":
		err = q.client.checkPaged(ctx, q.name)
	case q.client.store.inspector == nil:
		return found, errItemCursor
	}
	if err == nil {
		found, err = f.inPages(ctx)
	}
	if errors.Is(err, errNotPaged) || errors.Is(err, dispatch.ErrUnsupported) && f.from.state == "" {
		found, err = readUntilClosed(ctx, q.client, f.atOnce)
	}
	if err != nil {
		return FoundItems[T]{}, fmt.Errorf("list queue %q: %w", q.name, err)
	}
	return found, nil
}

// An itemFinder is one call of Queue.Find.
type itemFinder[T any] struct {
	FindOptions[T]
	queue *Queue[T]
	from  itemCursor
	now   time.Time
}

// covers reports whether an item is among those to search.
func (f *itemFinder[T]) covers(item *ItemInfo) bool {
	return (f.State == "" || item.State(f.now) == f.State) && (f.from.after == nil || f.from.after.compare(item) < 0)
}

// atOnce searches all items, which arrive in any order.
func (f *itemFinder[T]) atOnce(ctx context.Context) (found FoundItems[T], _ error) {
	claims, err := f.queue.readClaims(ctx)
	if err != nil {
		return found, err
	}
	more := false
	err = f.queue.eachItem(ctx, func(ev driver.Event) {
		if ev.Type == driver.Reset {
			found, more = FoundItems[T]{}, false
		}
		if ev.Type != driver.Put {
			return
		}
		item := decodeItem[T](ev.Entry, claims)
		if !f.covers(&item.ItemInfo) {
			return
		}
		found.Examined++
		if f.Match != nil && !f.Match(item) {
			return
		}
		found.remove(item.ID)
		i, _ := slices.BinarySearchFunc(found.Items, item, func(a, b QueuedItem[T]) int { return a.compare(&b.ItemInfo) })
		found.Items = slices.Insert(found.Items, i, item)
		if len(found.Items) > f.Limit {
			found.Items, more = found.Items[:f.Limit], true
		}
	})
	if more {
		found.Next = found.Items[f.Limit-1].Cursor()
	}
	return found, err
}

// remove drops the earlier version of an item that changed during the search.
func (found *FoundItems[T]) remove(id string) {
	for i := range found.Items {
		if found.Items[i].ID == id {
			found.Items = slices.Delete(found.Items, i, i+1)
			return
		}
	}
}

// inPages searches page by page until it sees a match that exceeds the limit, so that the last result is rarely empty.
func (f *itemFinder[T]) inPages(ctx context.Context) (found FoundItems[T], _ error) {
	states := scannedStates[f.State]
	states = states[max(0, slices.Index(states, f.from.state)):]
	request := dispatch.Page{Queue: f.queue.name, Now: f.now, Cursor: f.from.page, Limit: firstPageItems}
	for stop := false; len(states) > 0; {
		request.State = states[0]
		if stop {
			found.Next = itemCursor{f.from.after, request.State, request.Cursor}.String()
			break
		}
		entries, next, err := f.queue.client.readPage(ctx, request)
		var claims *queueModel
		if err == nil && request.State == dispatch.Claimed && len(entries) > 0 {
			claims, err = f.queue.readClaims(ctx)
		}
		if err != nil {
			return found, err
		}
		if fit := f.addPage(&found, entries, claims); fit < len(entries) {
			// The store has cursors only for the ends of pages, so read a page that ends before the excess match.
			request.Limit, stop = fit, fit == 0
			continue
		}
		request.Cursor = next
		if next == "" {
			states = states[1:]
		}
		if len(entries) > 0 {
			request.Limit, stop = nextPageLimit(entries), f.Stop != nil && f.Stop()
		}
		if f.Match == nil {
			request.Limit = max(1, min(request.Limit, f.Limit-len(found.Items)))
		}
	}
	return found, nil
}

// addPage returns the number of leading entries whose matches fit into the result. It adds the matches only if all fit.
func (f *itemFinder[T]) addPage(found *FoundItems[T], entries []driver.Entry, claims *queueModel) (fit int) {
	var matches []QueuedItem[T]
	examined := 0
	for i, e := range entries {
		item := decodeItem[T](e, claims)
		if !f.covers(&item.ItemInfo) {
			continue
		}
		examined++
		if f.Match != nil && !f.Match(item) {
			continue
		}
		if matches = append(matches, item); len(found.Items)+len(matches) > f.Limit {
			return i
		}
	}
	for _, item := range matches {
		found.remove(item.ID)
	}
	found.Items, found.Examined = append(found.Items, matches...), found.Examined+examined
	return len(entries)
}
