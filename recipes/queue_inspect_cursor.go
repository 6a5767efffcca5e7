package recipes

import (
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/lockctl/lockctl/internal/dispatch"
)

// An itemCursor is a position among a queue's items. It is not an offset, because workers remove the items before it. It can
// have both kinds of position, because a queue can become large between two pages.
type itemCursor struct {
	after *ItemInfo // the sort key of an item, in a queue that is read at once; nil for the start

	state dispatch.State // with page, the store's position in a queue that is read in pages; "" for the start
	page  string
}

const itemCursorFormat = "%q %q %q %d %d %q"

var errItemCursor = &InvalidError{Field: "cursor", Problem: "is not a position in this list of items"}

func (c itemCursor) String() string {
	var key ItemInfo
	list := ""
	if c.after != nil {
		if key, list = *c.after, "pending"; key.Dead != "" { // the reason can be private
			list = "dead"
		}
	}
	return base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, itemCursorFormat, c.state, c.page, list, key.Priority, key.first, key.ID))
}

func parseItemCursor(text string) (c itemCursor, _ error) {
	if text == "" {
		return c, nil
	}
	var key ItemInfo
	var list string
	data, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		_, err = fmt.Sscanf(string(data), itemCursorFormat, &c.state, &c.page, &list, &key.Priority, &key.first, &key.ID)
	}
	if err != nil {
		return c, errItemCursor
	}
	if list == "dead" {
		key.Dead = list
	}
	if list != "" {
		c.after = &key
	}
	return c, nil
}

// Cursor returns the position after the item in delivery order, for [QueueState.After] and [FindOptions.Cursor]. It
// remains valid when the item is removed. It is safe in a URL, and reveals neither the item's value nor its errors.
func (i *ItemInfo) Cursor() string { return itemCursor{after: i}.String() }

// After returns the part of s.Items that follows an [ItemInfo.Cursor], or all of it for "". It returns [ErrInvalid] for a
// malformed cursor, and for one that only [Queue.Find] can continue.
func (s QueueState) After(cursor string) ([]*ItemInfo, error) {
	switch c, err := parseItemCursor(cursor); {
	case err != nil, c.state != "":
		return nil, errItemCursor
	case c.after == nil:
		return s.Items, nil
	default:
		i, found := slices.BinarySearchFunc(s.Items, c.after, (*ItemInfo).compare)
		if found {
			i++
		}
		return s.Items[i:], nil
	}
}
