package ui

import (
	"net/url"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/recipes"
)

// ObjectOptions holds the parts of an object's page that depend on the request or on the console's configuration.
type ObjectOptions struct {
	// Query is the request's query, which may contain the outcome of an action.
	Query url.Values
	// Refusal returns why the button for an action is disabled, or "".
	Refusal func(*action.Action) string
	// LastHold returns the object's latest hold in the history. It is nil if history is disabled.
	LastHold func() recipes.HoldRecord
}

// objectModel is the data of an object's page.
type objectModel struct {
	pageModel
	Backend string
	History string // the URL of the history page, or ""
	Actions actionBar
	Hint    *hint // nil if the object is known
}

// Object returns the page of an object, which need not exist.
func (r Renderer) Object(v View, opts ObjectOptions) templ.Component {
	parameters := "view=object&" + objectQuery(v.Backend, v.Object)
	if v.ShowAll {
		parameters += "&" + showAll
	}
	m := objectModel{
		pageModel: r.livePage(newText(v.Object.Name).Shown, v, parameters+errorQuery(v.ErrorClass)),
		Backend:   v.Backend, Actions: r.newActionBar(v, opts), Hint: r.newHint(v, opts.LastHold),
	}
	m.Section = sectionOf(r.Pages.Model.Object(v.Backend, v.Object).Object.Kind)
	if opts.LastHold != nil {
		m.History = r.Site.history(v.Backend, v.Object)
	}
	return objectPage(m)
}
