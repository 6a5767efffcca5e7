package ui

import (
	"net/url"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/action"
)

// objectModel is the data of an object's page.
type objectModel struct {
	pageModel
	Backend string
	History string // the URL of the history page, or ""
	Done    string // the confirmation of the action that led to this page, or ""
	Picks   bool   // the user can select items for an action
	Hint    *hint  // nil if the object is known
	Script  templ.Component
}

// Object returns the page of an object, which need not exist. The view must have a Viewer. The request's query may
// contain the outcome of an action.
func (r Renderer) Object(v View, query url.Values) templ.Component {
	parameters := "view=object&" + objectQuery(v.Backend, v.Object)
	if v.ShowAll {
		parameters += "&" + showAll
	}
	m := objectModel{
		pageModel: r.livePage(newText(v.Object.Name).Shown, v, parameters+errorQuery(v.ErrorClass)),
		Backend:   v.Backend, Hint: r.newHint(v),
	}
	m.Script = m.itemScript(v)
	s := r.Pages.Model.Object(v.Backend, v.Object)
	kind := v.objectOf(s).Kind
	m.Section, m.Done, m.Picks = sectionOf(kind), action.DoneMessage(query, kind), newActionBar(r.Site, v, s, r.Now).ItemsForm != ""
	if v.Viewer.History != nil {
		m.History = r.Site.history(v.Backend, v.Object)
	}
	return objectPage(m)
}
