package ui

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// itemModel is the data of a work queue item's page.
type itemModel struct {
	pageModel
	Queue    safeText
	Backend  string
	Object   string // the URL of the queue's page
	ID       safeText
	Item     itemView
	Value    string
	Attempts []attemptView // failed attempts, newest first
	Refusal  string        // why the item is not shown, or ""
	Command  string        // the CLI command that prints the item
}

// An attemptView is a failed attempt, ready for display.
type attemptView struct {
	recipes.Failure
	Error  safeText
	Output string
}

// Item returns the page of a queue's item. If refusal is set, the page shows that message instead of the item.
func (r Renderer) Item(backend, queue, id string, item recipes.QueuedItem[json.RawMessage], refusal string) templ.Component {
	m := itemModel{
		pageModel: r.page("Item " + newText(id).Shown), Queue: newText(queue), Backend: backend, ID: newText(id), Refusal: refusal,
		Object:  r.Site.Object(backend, recipes.Object{Kind: recipes.KindQueue, Name: queue}),
		Command: "lockctl queue show " + termtext.ShellQuote(queue) + " " + termtext.ShellQuote(id),
	}
	if refusal == "" {
		m.Item, m.Value = newItemView(&item.ItemInfo, r.Now), formatValue(item.Raw)
		for _, f := range slices.Backward(item.Failures) {
			m.Attempts = append(m.Attempts, attemptView{f, newText(f.Error), escapeLines(f.Output)})
		}
	}
	return itemPage(m)
}

// formatValue indents a JSON value and truncates it to maxValue characters.
func formatValue(value json.RawMessage) string {
	return human.Clip(escapeLines(string(termtext.IndentJSON(value, utf8.UTFMax*(maxValue+1)))), maxValue)
}

// escapeLines escapes untrusted text, but keeps its line breaks and expands its tabs.
func escapeLines(text string) string {
	all := strings.Split(strings.TrimRight(strings.ReplaceAll(text, "\r\n", "\n"), "\n"), "\n")
	for i, line := range all {
		all[i] = termtext.Escape(strings.ReplaceAll(line, "\t", "    "))
	}
	return strings.Join(all, "\n")
}
