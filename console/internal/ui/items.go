package ui

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/itemsearch"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// itemsModel is the data of one page of a queue's items.
type itemsModel struct {
	queueModel
	itemsearch.Page
	Rows []itemView
}

func newItemsModel(queue queueModel, page itemsearch.Page) itemsModel {
	if queue.Query.errorHidden() {
		return itemsModel{queueModel: queue}
	}
	m, terms := itemsModel{queueModel: queue, Page: page}, itemsearch.ParseTerms(queue.Query.Text)
	for _, item := range page.Items {
		row := newItemView(&item.ItemInfo, m.now)
		if row.RawID != "" {
			row.Href = m.itemURL(row.RawID)
		}
		if m.hasValues() {
			row.Value, row.Failure = excerptsOf(item, terms)
		}
		m.Rows = append(m.Rows, row)
	}
	return m
}

func (m itemsModel) itemURL(id string) string {
	return m.Site.item(m.Backend.Name, m.Object.Name, id) + m.Query.listParameter()
}

// nextPage returns the query of the next page, which remembers whether a search has had a match.
func (m itemsModel) nextPage() ItemQuery {
	next := m.Query.next(m.Next)
	if m.Query.Filtered() && len(m.Rows) > 0 && !m.Query.matchedEarlier() {
		next.matched = m.Query.page + 1
	}
	return next
}

// hasValues reports whether the rows contain values. Otherwise, items.js requests them if the user may see them.
func (m itemsModel) hasValues() bool { return m.Query.Static && m.Query.SeesValues }

// lacksValues reports whether a search should have covered values, but had only the model.
func (m itemsModel) lacksValues() bool { return m.Query.SearchesValues() && !m.Query.Static }

// incomplete reports whether the page may lack items that belong on it.
func (m itemsModel) incomplete() bool { return m.Stopped || m.Unread > 0 || m.lacksValues() }

// caption states how many items the page shows. It claims a total number of matches only if that is known.
func (m itemsModel) caption() string {
	q, matches := m.Query, human.Plural(len(m.Rows), "match", "matches")
	switch total := m.count(q.State); {
	case !q.Filtered() && total > len(m.Rows):
		return fmt.Sprintf("%d of %s", len(m.Rows), human.Count(total, q.noun()))
	case !q.Filtered():
		return human.Count(len(m.Rows), q.noun())
	case m.ExactID:
		return matches + " by ID"
	case q.Cursor != "" || m.Next != "" || m.incomplete():
		return matches + " on this page"
	}
	return matches + " in " + human.Count(m.Examined, q.noun())
}

func (m itemsModel) emptyTitle() string {
	q, none := m.Query, "No "
	if q.Cursor != "" {
		none = "No more "
	}
	switch {
	case q.errorHidden():
		return "You do not have permission to filter by error."
	case q.matchedEarlier():
		return "The search is complete. Its matches are on earlier pages."
	case q.Filtered():
		return none + q.noun() + "s match."
	case m.count("") == 0:
		return "This queue is empty."
	}
	return none + q.noun() + "s."
}

// searchScope explains what a search without results has covered.
func (m itemsModel) searchScope() string {
	searched := "Searched " + human.Count(m.Examined, m.Query.noun())
	switch {
	case m.Query.Cursor != "":
		return searched + " in this last step."
	case m.Query.State != "":
		return searched + ". Items in other states were not searched."
	case !m.Query.SeesValues:
		return searched + " by ID."
	}
	return searched + ". Try fewer or shorter words. A search cannot find completed or deleted items."
}

// emptyAdvice holds the explanation of each empty tab.
var emptyAdvice = map[recipes.ItemState]string{
	"":                  "Items will appear here when they are enqueued.",
	recipes.ItemReady:   "Items appear here while they wait for a worker.",
	recipes.ItemDelayed: "Items appear here while they wait for their due time or for a retry.",
	recipes.ItemTaken:   "Items appear here while workers process them.",
	recipes.ItemDead:    "Items appear here when their last attempt has failed.",
}

func (m itemsModel) stoppedMessage() string {
	noun := m.Query.noun()
	if m.Query.Cursor != "" {
		noun = "more " + noun
	}
	return fmt.Sprintf("It reached its time limit after %s of %d, with %s.",
		human.Count(m.Examined, noun), max(m.Examined, m.count(m.Query.State)), human.Plural(len(m.Rows), "match", "matches"))
}

// invalidCursor reports whether a retry is pointless. The model of a stale backend also rejects the backend's valid cursors.
func (m itemsModel) invalidCursor() bool { return errors.Is(m.Err, recipes.ErrInvalid) && !m.Stale }

func (m itemsModel) errorMessage() string {
	switch {
	case errors.Is(m.Err, recipes.ErrInvalid): // see invalidCursor
		return "The backend is unreachable."
	case errors.Is(m.Err, context.DeadlineExceeded):
		return "The backend did not return them in time."
	}
	return "Cause: " + human.Escape(m.Err.Error(), human.Long) + "."
}

// listCommand returns the command that lists all items of the queue.
func (m itemsModel) listCommand() string {
	return action.CommandLine("", "queue ls", nil, m.Object.Name)
}
