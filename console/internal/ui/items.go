package ui

import (
	"bytes"
	"encoding/json"
	"net/url"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// PreviewPath is the path that returns previews of items, relative to [Site.Base].
	PreviewPath = "/previews"

	maxPreview = 200 // characters
)

// Preview returns the start of an item's value as one line of escaped text.
func Preview(value json.RawMessage) string {
	var compact bytes.Buffer
	if json.Compact(&compact, value) == nil {
		value = compact.Bytes()
	}
	return human.Escape(value, maxPreview)
}

// itemScript returns the script for the item tables, if the page shows a queue.
func (m pageModel) itemScript(v View) templ.Component {
	switch {
	case v.Object.Kind != recipes.KindQueue:
		return templ.NopComponent
	case v.Viewer.HiddenOutput != "":
		return itemScriptTag(m, "")
	}
	return itemScriptTag(m, m.Site.page(PreviewPath, url.Values{"backend": {v.Backend}, "name": {v.Object.Name}}))
}

// selectable returns the number of rows that have a checkbox.
func (v itemsView) selectable() (n int) {
	for _, item := range v.Items {
		if item.RawID != "" {
			n++
		}
	}
	return n
}

// dead reports whether the table, which must not be empty, lists dead letters.
func (v itemsView) dead() bool { return v.Items[0].State == string(recipes.ItemDead) }

func (v itemsView) selectAllLabel() string {
	rows := human.Plural(v.selectable(), "item", "items")
	if v.dead() {
		rows = human.Plural(v.selectable(), "dead letter", "dead letters")
	}
	if v.hidden() > 0 {
		rows += " shown"
	}
	return "Select all (" + rows + ")"
}

// notSelectedNote explains what happens to the rows beyond the limit.
func (v itemsView) notSelectedNote() string {
	note := human.Plural(v.hidden(), "more is", "more are") + " not shown and will not be selected."
	if v.dead() {
		note += " To act on all dead letters, select none."
	}
	return note
}

// hidden returns the number of items that the table does not show.
func (v itemsView) hidden() int { return v.More + v.Omitted }

// listCommand returns the command that lists all items of the queue.
func (m detailModel) listCommand() string {
	return "lockctl queue ls " + termtext.ShellQuote(m.Object.Name)
}

// sampleNote explains which dead letters the error groups and the filter cover, if the queue has omitted ones.
func (m detailModel) sampleNote() string {
	total := m.backlog().Count(m.now)[recipes.ItemDead]
	return "Grouping and filtering by error cover the first " + human.Plural(total-m.Dead.Omitted, "dead letter.", "dead letters.")
}
