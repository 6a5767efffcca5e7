// Package itemsearch selects a page of a work queue's items. It uses the live model if that has all that a query needs, and
// otherwise the backend: the model has no values, and only the first items of a large queue on SQL databases and Redis.
package itemsearch

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/redact"
	"github.com/lockctl/lockctl/recipes"
)

// maxRead is the maximum number of items in a page from the backend, which holds their values.
const maxRead = 1000

// An Item is a queue item. An item from the model has neither a value nor failures.
type Item = recipes.QueuedItem[json.RawMessage]

// A Query selects a page of items.
type Query struct {
	State      recipes.ItemState // "" for all
	Text       string            // see ParseTerms
	ErrorClass string            // see action.ErrorMatches
	Cursor     string            // "" for the first page
	Limit      int
	Scan       bool // search all items even if Text is an ID
	SeesValues bool // the user may see values and errors
}

// A Page is the result of a query.
type Page struct {
	Items    []Item
	Examined int    // the number of items that were searched for this page
	Next     string // the cursor of the next page, or ""
	Stopped  bool   // the search ran out of time before the page was full
	Unread   int    // the number of items that were not considered because the model omits them
	ExactID  bool   // the search text is the ID of the only item, and no others were searched
	Err      error  // if set, the result is unknown
}

// Filtered reports whether the query selects only some of the items in its state.
func (q Query) Filtered() bool { return q.Text != "" || q.ErrorClass != "" }

// SearchesValues reports whether the query's text applies to values and errors, and not only to IDs.
func (q Query) SearchesValues() bool { return q.Text != "" && q.SeesValues }

// NeedsBackend reports whether the model's state of the queue is insufficient for the query.
func (q Query) NeedsBackend(s recipes.QueueState) bool {
	_, err := s.After(q.Cursor)
	return err != nil || q.SearchesValues() || q.omitted(s) > 0
}

func (q Query) omitted(s recipes.QueueState) int {
	if q.State == "" {
		return s.Total() - len(s.Items)
	}
	return s.Omitted[q.State]
}

// matcher returns the query's filter. The filter sees only what the user may see, so its results reveal nothing else.
func (q Query) matcher() func(Item) bool {
	terms := ParseTerms(q.Text)
	return func(item Item) bool {
		if !q.SeesValues {
			item = Item{ItemInfo: recipes.ItemInfo{ID: item.ID}}
		}
		return action.ErrorMatches(item.LastError, q.ErrorClass) && terms.match(item)
	}
}

// FromModel answers the query from a queue's state in the user's model, which is already redacted.
func (q Query) FromModel(s recipes.QueueState, now time.Time) Page {
	items, err := s.After(q.Cursor)
	page, match := Page{Err: err, Unread: q.omitted(s)}, q.matcher()
	for _, info := range items {
		if q.State != "" && info.State(now) != q.State {
			continue
		}
		if item := (Item{ItemInfo: *info}); match(item) {
			if len(page.Items) == q.Limit {
				if page.Unread == 0 { // otherwise, the cursor could skip omitted items
					page.Next = page.Items[q.Limit-1].Cursor()
				}
				break
			}
			page.Items = append(page.Items, item)
		}
		page.Examined++
	}
	return page
}

// ByID answers the query without a search if its text is the ID of an item that it selects. Otherwise, it returns nil.
func (q Query) ByID(ctx context.Context, queue *recipes.Queue[json.RawMessage], now time.Time) *Page {
	if q.Text == "" || q.Cursor != "" || q.Scan {
		return nil
	}
	item, err := queue.Item(ctx, q.Text)
	if bare := strings.Trim(q.Text, delimiters); err != nil && bare != q.Text {
		item, err = queue.Item(ctx, bare)
	}
	if err != nil || q.State != "" && item.State(now) != q.State || !q.matcher()(item) {
		return nil // if the backend has failed, the search reports it
	}
	if !q.SeesValues {
		item = redact.Item(item)
	}
	return &Page{Items: []Item{item}, Examined: 1, ExactID: true}
}

// FromBackend answers the query by reading the queue. See [recipes.FindOptions] for stop.
func (q Query) FromBackend(ctx context.Context, queue *recipes.Queue[json.RawMessage], stop func() bool) Page {
	opts := recipes.FindOptions[json.RawMessage]{State: q.State, Cursor: q.Cursor, Limit: min(q.Limit, maxRead)}
	if q.Filtered() {
		opts.Match, opts.Stop = q.matcher(), stop
	}
	found, err := queue.Find(ctx, &opts)
	page := Page{Items: found.Items, Examined: found.Examined, Next: found.Next, Err: err}
	page.Stopped = q.Filtered() && page.Next != "" && len(page.Items) < opts.Limit
	if !q.SeesValues {
		for i, item := range page.Items {
			page.Items[i] = redact.Item(item)
		}
	}
	return page
}
