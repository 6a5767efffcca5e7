package ui

import (
	"cmp"
	"slices"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/recipes"
)

const maxReasons = 20 // error classes on a queue's page

// A errorGroup is why some dead letters are.
type errorGroup struct {
	Text  safeText
	Count int
	Href  string // the page with those alone
}

// sortDead has the dead letters in the order of their reasons, the one that most have in front; and if one is asked for, those of
// that alone.
func (m *detailModel) sortDead(dead []*recipes.ItemInfo, wanted string) []*recipes.ItemInfo {
	by := map[string][]*recipes.ItemInfo{}
	var keys []string
	for _, item := range dead {
		key := action.ErrorClass(item.LastError)
		if by[key] == nil {
			keys = append(keys, key)
		}
		by[key] = append(by[key], item)
	}
	slices.SortStableFunc(keys, func(a, b string) int { return cmp.Compare(len(by[b]), len(by[a])) })
	if wanted != "" {
		m.Wanted = newText(wanted)
		return slices.DeleteFunc(dead, func(item *recipes.ItemInfo) bool { return !action.ErrorMatches(item.LastError, wanted) })
	}
	dead = dead[:0]
	for _, key := range keys {
		dead = append(dead, by[key]...)
		if key == "" || len(m.Reasons) == maxReasons {
			continue
		}
		r := errorGroup{Text: newText(key), Count: len(by[key]), Href: "?" + objectQuery(m.Backend.Name, m.Object) + errorQuery(key)}
		if r.Count == 1 {
			r.Text = newText(by[key][0].LastError)
		}
		m.Reasons = append(m.Reasons, r)
	}
	return dead
}
