package ui

import (
	"cmp"
	"slices"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/recipes"
)

// maxGroupedLetters bounds the cost of grouping, which each update of each open page repeats.
const maxGroupedLetters = 10_000

// maxErrorGroups holds the number of error classes on each tab of a queue's page.
var maxErrorGroups = map[recipes.ItemState]int{"": 3, recipes.ItemDead: 20}

// An errorGroup summarizes the dead letters that have the same error class.
type errorGroup struct {
	Text  string // not escaped
	Count int
	Query ItemQuery // selects the group
}

// errorGroups returns the largest groups of the model's dead letters, if the page shows them, and the number of other groups.
func (m queueModel) errorGroups() (groups []*errorGroup, more int) {
	limit := maxErrorGroups[m.Query.State]
	if limit == 0 || m.Query.Filtered() || m.Query.Cursor != "" {
		return nil, 0
	}
	byClass := map[string]*errorGroup{}
	for _, item := range m.groupedLetters() {
		switch class := action.ErrorClass(item.LastError); {
		case class == "":
		case byClass[class] == nil:
			group := &errorGroup{Text: item.LastError, Count: 1}
			group.Query.ErrorClass = class
			byClass[class], groups = group, append(groups, group)
		default:
			byClass[class].Text = class
			byClass[class].Count++
		}
	}
	slices.SortStableFunc(groups, func(a, b *errorGroup) int { return cmp.Compare(b.Count, a.Count) })
	return groups[:min(limit, len(groups))], max(0, len(groups)-limit)
}

// groupedLetters returns the first dead letters in the model, where they follow all other items.
func (m queueModel) groupedLetters() []*recipes.ItemInfo {
	listed := m.count(recipes.ItemDead) - m.backlog().Omitted[recipes.ItemDead]
	return m.items()[len(m.items())-listed:][:min(listed, maxGroupedLetters)]
}
