package ui

import (
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/itemsearch"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// An ItemPage is the content of a work queue item's page.
type ItemPage struct {
	Backend   live.Backend
	Queue, ID string
	List      ItemQuery                           // the list that links to the page
	Item      recipes.QueuedItem[json.RawMessage] // zero if the item is unknown
	Refusal   string                              // why its value and errors are not shown, or ""
	// ActionRefusal returns why the user is not offered an action, or "".
	ActionRefusal func(*action.Action) string
}

// itemModel is the data of a work queue item's page.
type itemModel struct {
	pageModel
	Queue    safeText
	Backend  string
	Object   string // the URL of the queue's page
	ID       safeText
	Item     itemView // its State is "" if the item is unknown
	Value    string
	Attempts []attemptView // failed attempts, newest first
	Refusal  string        // why the value and the attempts are not shown, or ""
	Command  string        // the CLI command that prints the item
	Actions  []itemAction
	// ActionRefusals explains why other actions are not offered.
	ActionRefusals []string

	// These are set only for an item that has left its queue.
	Fate       sentence
	Claims     []holdView // newest first
	MoreClaims bool
}

// An itemAction is a button that opens an action's form for one item.
type itemAction struct {
	Text, Href  string
	Destructive bool
}

// An attemptView is a failed attempt, ready for display.
type attemptView struct {
	recipes.Failure
	Error  safeText
	Output string
}

func (r Renderer) newItemModel(p ItemPage) itemModel {
	queue := recipes.Object{Kind: recipes.KindQueue, Name: p.Queue}
	m := itemModel{
		pageModel: r.page("Item " + newText(p.ID).Shown), Queue: newText(p.Queue), Backend: p.Backend.Name, ID: newText(p.ID), Refusal: p.Refusal,
		Object:  r.Site.Object(p.Backend.Name, queue) + p.List.parameters(),
		Command: action.CommandLine("", "queue show", nil, p.Queue, p.ID),
	}
	m.Section = SectionQueues
	return m
}

// PastItem returns the page of an item that has left its queue. claims lists its latest recorded claims, newest first, and
// must not be empty. more reports that there are earlier ones.
func (r Renderer) PastItem(p ItemPage, claims []recipes.HoldRecord, more bool) templ.Component {
	m, base := r.newItemModel(p), r.Site.historyOf(p.Backend.Name, recipes.Object{Kind: recipes.KindQueue, Name: p.Queue})
	m.Fate, m.MoreClaims = describeFate(claims[0]), more
	for _, h := range claims {
		row := newHoldView(h, r.Now)
		row.Part, row.Href = safeText{}, holdURL(base, &h)
		m.Claims = append(m.Claims, row)
	}
	return itemPage(m)
}

// describeFate explains why an item is no longer in its queue, as far as its last claim shows.
func describeFate(last recipes.HoldRecord) (s sentence) {
	at := " at "
	if !last.Ended.Exact() {
		at = " no later than "
	}
	switch last.End {
	case recipes.EndDone:
		return s.text("This item was completed by ").process(newOwnerView(last.Owner)).text("%s", at).on(last.Ended.At).text(".")
	case recipes.EndDead:
		return s.text("This item became a dead letter%s", at).on(last.Ended.At).text(", and is no longer in the queue.")
	}
	return s.text("This item is no longer in the queue. The history does not show whether it was completed or deleted.")
}

// Item returns the page of a queue's item.
func (r Renderer) Item(p ItemPage) templ.Component {
	m, queue := r.newItemModel(p), recipes.Object{Kind: recipes.KindQueue, Name: p.Queue}
	if p.Item.ID != "" {
		m.Item, m.Value = newItemView(&p.Item.ItemInfo, r.Now), formatValue(p.Item.Raw)
	}
	for _, f := range slices.Backward(p.Item.Failures) {
		m.Attempts = append(m.Attempts, attemptView{f, newText(f.Error), escapeLines(f.Output)})
	}
	if m.Item.RawID != "" {
		m.Actions, m.ActionRefusals = r.actionsOfItem(p, queue)
	}
	return itemPage(m)
}

// actionsOfItem returns a button for each action that the user may perform on the item in its current state, and why
// others are not offered.
func (r Renderer) actionsOfItem(p ItemPage, queue recipes.Object) (all []itemAction, refusals []string) {
	for _, a := range action.For(queue.Kind, p.Backend) {
		switch label, refusal := strings.TrimSuffix(a.Label, " items"), p.ActionRefusal(a); {
		case !a.AppliesToItem(p.Item.State(r.Now)):
		case refusal == "":
			href := r.Site.Base + ActionPath + "?do=" + a.Name + "&" + objectQuery(p.Backend.Name, queue) + "&item=" + url.QueryEscape(action.ItemValue(&p.Item.ItemInfo))
			all = append(all, itemAction{label, href + p.List.listParameter(), a.Destructive})
		default:
			refusals = append(refusals, label+": "+refusal)
		}
	}
	return all, refusals
}

// formatValue indents a JSON value and truncates it to maxValue characters.
func formatValue(value json.RawMessage) string {
	value = json.RawMessage(itemsearch.Readable(string(value)))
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
