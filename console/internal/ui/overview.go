package ui

import (
	"net/url"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/recipes"
)

// Overview returns the first page, for one backend or all. trends shows the recent history. The request's query may
// contain the outcome of an action.
func (r Renderer) Overview(backend string, query url.Values, trends templ.Component) templ.Component {
	return overviewPage(r.panelModel(SectionOverview, Panel{Name: panelOverview, Backend: backend}), action.DoneMessage(query, recipes.KindLock), trends)
}
