package action

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"slices"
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
	ids      []string
	versions map[string]string // by ID; see versionOf. An API client may select an item in any version.
	unread   int               // the number of dead letters that were not examined
}

func (s *selection) add(id, version string) {
	if s.versions == nil {
		s.versions = map[string]string{}
	}
	s.ids, s.versions[id] = append(s.ids, id), version
}

// unchanged reports whether an item is still the one that was selected. An item that has only become a dead letter is.
func (s selection) unchanged(item recipes.ItemInfo) bool {
	selected, current := s.versions[item.ID], versionOf(&item)
	return selected == "" || selected == current || selected+deadSuffix == current
}

// allDead reports whether every item was selected as a dead letter.
func (s selection) allDead() bool {
	return !slices.ContainsFunc(s.ids, func(id string) bool { return !strings.HasSuffix(s.versions[id], deadSuffix) })
}

const deadSuffix = "-dead"

// versionOf returns a string that changes when an item is replaced, becomes a dead letter or is requeued.
func versionOf(item *recipes.ItemInfo) string {
	version := strconv.FormatInt(item.At.UnixNano(), 36)
	if item.Dead != "" {
		return version + deadSuffix
	}
	return version
}

// ItemValue returns the value of the field "item" that selects an item only in its current version. IDs contain no tabs.
func ItemValue(item *recipes.ItemInfo) string { return item.ID + "\t" + versionOf(item) }

// checkedItems returns the items in the field "item".
func checkedItems(r *Request) (s selection) {
	for _, value := range r.Form["item"] {
		id, version, _ := strings.Cut(value, "\t")
		s.add(id, version)
	}
	return s
}

// selectedItems returns the checked items, or else the dead letters that match the form now.
func selectedItems(ctx context.Context, c *operate.Client, r *Request) (s selection, _ error) {
	if len(r.Form["item"]) > 0 {
		return checkedItems(r), nil
	}
	if lacksSelection(r) {
		return s, invalid("item", noSelectionMessage)
	}
	queues, err := c.Recipes.Objects(ctx, recipes.Filter{
		Kinds: []recipes.Kind{recipes.KindQueue}, Name: r.Object.Name, SummarizeAbove: recipes.LargeQueue,
	})
	for _, o := range queues {
		r.update(o)
		if queueState(o).Omitted[recipes.ItemDead] > 0 {
			s, err = scanLetters(ctx, c, r)
		} else {
			s.addLetters(r, o)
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
		s.addLetters(r, one)
		s.unread = max(s.unread-1, 1)
	}
	s.unread = 0
	return s, nil
}

// addLetters adds the listed dead letters that match the field "error".
func (s *selection) addLetters(r *Request, queue recipes.Object) {
	if !r.SeesValues { // a user who may not see the errors must not be able to probe for them
		queue = redact.Object(queue)
	}
	for _, item := range queueState(queue).Items {
		if item.Dead != "" && ErrorMatches(item.LastError, r.Form.Get("error")) {
			s.add(item.ID, versionOf(item))
		}
	}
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

// checkDigest refuses to change other dead letters than the form counted, even if their number has not grown.
func (s selection) checkDigest(r *Request, done string) error {
	if len(r.Form["item"]) > 0 || queueState(r.Object).Omitted[recipes.ItemDead] > 0 {
		return nil
	}
	var sum uint64
	for id, version := range s.versions {
		sum += digest(id, version)
	}
	for _, field := range r.Form["digest"] {
		if seen, class, _ := strings.Cut(field, " "); class == r.Form.Get("error") && seen != strconv.FormatUint(sum, 10) {
			return errorf(Conflict, "The matching dead letters have changed since the page was loaded. Nothing was %s.", done)
		}
	}
	return nil
}

// digest hashes a version of an item. The sum of digests identifies a set of items in any order.
func digest(id, version string) uint64 {
	sum := sha256.Sum256([]byte(id + "\t" + version))
	return binary.BigEndian.Uint64(sum[:])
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
