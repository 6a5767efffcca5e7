package ui

import (
	"cmp"
	"slices"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/recipes"
)

const maxErrorGroups = 20 // error classes on a queue's page

// An errorGroup summarizes the dead letters that have the same error class.
type errorGroup struct {
	Text  safeText
	Count int
	Href  string // the URL of the queue's page, filtered by this error
}

// groupDeadLetters sets m.ErrorGroups and returns the dead letters grouped by error class, largest group first. If
// errorClass is set, it instead sets m.ErrorFilter and returns only the matching dead letters.
func (m *detailModel) groupDeadLetters(dead []*recipes.ItemInfo, errorClass string) []*recipes.ItemInfo {
	byClass := map[string][]*recipes.ItemInfo{}
	var keys []string
	for _, item := range dead {
		key := action.ErrorClass(item.LastError)
		if byClass[key] == nil {
			keys = append(keys, key)
		}
		byClass[key] = append(byClass[key], item)
	}
	slices.SortStableFunc(keys, func(a, b string) int { return cmp.Compare(len(byClass[b]), len(byClass[a])) })
	if errorClass != "" {
		m.ErrorFilter = newText(errorClass)
		return slices.DeleteFunc(dead, func(item *recipes.ItemInfo) bool { return !action.ErrorMatches(item.LastError, errorClass) })
	}
	dead = dead[:0]
	for _, key := range keys {
		dead = append(dead, byClass[key]...)
		if key == "" || len(m.ErrorGroups) == maxErrorGroups {
			continue
		}
		group := errorGroup{Text: newText(key), Count: len(byClass[key]), Href: "?" + objectQuery(m.Backend.Name, m.Object) + errorQuery(key)}
		if group.Count == 1 {
			group.Text = newText(byClass[key][0].LastError)
		}
		m.ErrorGroups = append(m.ErrorGroups, group)
	}
	return dead
}
