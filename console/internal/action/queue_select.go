package action

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/internal/redact"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// Once a scan has found a dead letter, these limits leave the action enough time to make progress.
const (
	maxSelected = 100_000
	maxScanTime = Timeout / 3
)

// CheckedOnly is the form field that limits an action to the checked items, even if there are none. A list sets it if it
// excludes dead letters that the action would otherwise apply to, or if the user has checked an item.
const CheckedOnly = "checked"

const noSelectionMessage = "No items are selected. An item is deselected when it leaves the list. Go back, and select the items to act on."

func lacksSelection(r *Request) bool { return r.Form.Has(CheckedOnly) && len(r.Form["item"]) == 0 }

// A selection is the items that an action applies to.
type selection struct {
	ids    []string
	unread int // the number of dead letters that were not examined
}

// selectedItems returns the checked items, or else the dead letters that match the form now.
func selectedItems(ctx context.Context, c *operate.Client, r *Request) (s selection, _ error) {
	if s.ids = r.Form["item"]; len(s.ids) > 0 {
		return s, nil
	}
	if lacksSelection(r) {
		return s, invalid("item", noSelectionMessage)
	}
	queues, err := c.Recipes.Objects(ctx, recipes.Filter{
		Kinds: []recipes.Kind{recipes.KindQueue}, Name: r.Object.Name, SummarizeAbove: recipes.LargeQueue,
	})
	for _, o := range queues {
		if r.update(o); queueState(o).Omitted[recipes.ItemDead] > 0 {
			s, err = scanLetters(ctx, c, r)
		} else {
			s.ids = matchingLetters(r, o)
		}
	}
	if err == nil && len(s.ids) == 0 {
		err = errorf(Gone, "No matching dead letters remain.")
	}
	return s, err
}

// scanLetters selects dead letters of a queue whose state does not list them all.
func scanLetters(ctx context.Context, c *operate.Client, r *Request) (selection, error) {
	q, err := recipes.NewQueue[json.RawMessage](c.Recipes, r.Object.Name, nil)
	if err != nil {
		return selection{}, err
	}
	start := time.Now()
	s := selection{unread: queueState(r.Object).Count(start)[recipes.ItemDead]}
	for item, err := range q.Scan(ctx, recipes.ItemDead) {
		if err != nil || len(s.ids) == maxSelected || len(s.ids) > 0 && time.Since(start) > maxScanTime {
			return s, err
		}
		one := recipes.Object{Kind: recipes.KindQueue, State: recipes.QueueState{Items: []*recipes.ItemInfo{&item.ItemInfo}}}
		s.ids, s.unread = append(s.ids, matchingLetters(r, one)...), max(s.unread-1, 1)
	}
	return selection{ids: s.ids}, nil
}

// matchingLetters returns the IDs of the listed dead letters that match the field "error".
func matchingLetters(r *Request, queue recipes.Object) (ids []string) {
	if !r.SeesValues { // a user who may not see the errors must not be able to probe for them
		queue = redact.Object(queue)
	}
	for _, item := range queueState(queue).Items {
		if item.Dead != "" && ErrorMatches(item.LastError, r.Form.Get("error")) {
			ids = append(ids, item.ID)
		}
	}
	return ids
}

// checkSeen refuses to change more dead letters than the form showed. If the form had no exact count for the chosen error,
// the total must not have grown.
func (s selection) checkSeen(r *Request, done string) error {
	if len(r.Form["item"]) > 0 {
		return nil
	}
	what, n, class := "matching dead letters", len(s.ids), r.Form.Get("error")
	if queue := queueState(r.Object); queue.Omitted[recipes.ItemDead] > 0 && (s.unread > 0 || n > seenLetters(r, class)) {
		what, n, class = "dead letters", max(n, queue.Count(time.Now())[recipes.ItemDead]), ""
	}
	if n > seenLetters(r, class) {
		return errorf(Conflict, "The number of %s has grown to %d since the page was loaded. Nothing was %s.", what, n, done)
	}
	return nil
}

// seenLetters returns how many dead letters the form showed for an error, or in total for "".
func seenLetters(r *Request, wanted string) int {
	for _, field := range r.Form["seen"] {
		count, class, _ := strings.Cut(field, " ")
		if n, err := strconv.Atoi(count); err == nil && (class == wanted || class == ErrorClass(wanted)) {
			return n
		}
	}
	return 0
}
