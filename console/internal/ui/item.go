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

// itemModel is the page of an item of a queue.
type itemModel struct {
	pageModel
	Queue    safeText
	Backend  string
	Object   string // the address of the queue's page
	ID       safeText
	Item     itemView
	Value    string
	Attempts []attemptView // that have failed, the latest first
	Refusal  string        // why no more is shown, "" if it is
	Command  string        // that shows it
}

// An attemptView is an attempt that has failed.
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
		Command: "lockctl queue show " + termtext.ShellWord(queue) + " " + termtext.ShellWord(id),
	}
	if refusal == "" {
		m.Item, m.Value = newItemView(&item.ItemInfo, r.Now), laidOut(item.Raw)
		for _, f := range slices.Backward(item.Failures) {
			m.Attempts = append(m.Attempts, attemptView{f, newText(f.Error), lines(f.Output)})
		}
	}
	return itemPage(m)
}

// laidOut is JSON to be read, as much of it as a page shows.
func laidOut(value json.RawMessage) string {
	return human.Clip(lines(string(termtext.Layout(value, utf8.UTFMax*(maxValue+1)))), maxValue)
}

// lines are the lines that others have written, made fit to be shown.
func lines(text string) string {
	all := strings.Split(strings.TrimRight(strings.ReplaceAll(text, "\r\n", "\n"), "\n"), "\n")
	for i, line := range all {
		all[i] = termtext.Escape(strings.ReplaceAll(line, "\t", "    "))
	}
	return strings.Join(all, "\n")
}
