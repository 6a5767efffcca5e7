package ui

import (
	"cmp"
	"time"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// itemView is a work queue item, ready for display.
type itemView struct {
	RawID    string // the unescaped ID; "" if it contains characters that a form can't submit
	Selector string // see action.ItemValue; "" if RawID is
	ID       safeText
	Key      string
	State    string
	Priority int
	Attempts int
	By       ownerView
	At       time.Time
	Due      time.Time
	Worker   *ownerView
	Follows  bool     // Worker has claimed the previous version of the item
	Error    safeText // why the item is a dead letter, or else why its last attempt failed
	Href     string   // the URL of the item's page, or ""

	Value, Failure excerpt // see excerptsOf
}

func newItemView(item *recipes.ItemInfo, now time.Time) itemView {
	v := itemView{
		ID: newText(item.ID), Key: live.EscapeKey(item.ID), State: string(item.State(now)), Priority: item.Priority,
		Attempts: item.Attempts, By: newOwnerView(item.By), At: item.At, Due: item.Due, Follows: item.Follows,
		Error: newText(cmp.Or(item.Dead, item.LastError)),
	}
	// Prefer LastError, which has more detail than the error in Dead.
	if redacted := item.WithoutError(); redacted.Dead != item.Dead && item.LastError != "" {
		v.Error = newText(redacted.Dead + ": " + item.LastError)
	}
	if termtext.Escape(item.ID) == item.ID {
		v.RawID, v.Selector = item.ID, action.ItemValue(item)
	}
	if item.Worker != nil {
		worker := newOwnerView(*item.Worker)
		v.Worker = &worker
	}
	return v
}
