package ui

import "github.com/a-h/templ"

// Overview returns the first page, for one backend or all. trends shows the recent history.
func (r Renderer) Overview(backend string, trends templ.Component) templ.Component {
	return overviewPage(r.panelModel(SectionOverview, Panel{Name: panelOverview, Backend: backend}), trends)
}
