package ui

import (
	"net/url"
	"slices"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/itemsearch"
	"github.com/lockctl/lockctl/recipes"
)

// objectModel is the data of an object's page.
type objectModel struct {
	pageModel
	Backend string
	History string          // the URL of the history page, or ""
	Done    string          // the confirmation of the action that led to this page, or ""
	Hidden  string          // what the user may not see and why, or ""
	Hint    *hint           // nil if the object is known
	Queue   templ.Component // nil unless the object is a queue
}

// Object returns the page of an object, which need not exist. The view must have a Viewer. The request's query may
// contain the outcome of an action. If items is not nil, a queue's page lists them instead of the model's.
func (r Renderer) Object(v View, query url.Values, items *itemsearch.Page) templ.Component {
	parameters := "view=object&" + objectQuery(v.Backend, v.Object) + v.Items.parameters()
	if v.ShowAll && v.Object.Kind != recipes.KindQueue { // an ItemQuery includes it
		parameters += "&" + showAll
	}
	v.Items.Static = items != nil
	if v.Items.Static {
		parameters += "&items=static"
	}
	m := objectModel{pageModel: r.livePage(newText(v.Object.Name).Shown, v, parameters), Backend: v.Backend, Hint: r.newHint(v)}
	s := r.Pages.Model.Object(v.Backend, v.Object)
	kind := v.objectOf(s).Kind
	m.Section, m.Done = sectionOf(kind), action.DoneMessage(query, kind)
	if v.Object.Kind == recipes.KindQueue {
		m.Queue = queueBody(m.pageModel, newQueueModel(r.Site, s, r.Now, v), items, newActionBar(r.Site, v, s, r.Now).ItemsForm != "")
	}
	if what := hiddenData(v.objectOf(s)); what != "" && v.Viewer.ValuesRefusal != "" {
		m.Hidden = what + " are hidden. " + v.Viewer.ValuesRefusal
	}
	if v.Viewer.History != nil {
		m.History = r.Site.history(v.Backend, v.Object)
	}
	return objectPage(m)
}

// hiddenData names what the page of an object shows only with the see-values permission, or returns "".
func hiddenData(o recipes.Object) string {
	switch o.Kind {
	case recipes.KindJob:
		return "The errors and the output of runs"
	case recipes.KindQueue:
		return "The values and errors of items"
	case recipes.KindElection:
		return "The values that leaders publish"
	case recipes.KindGroup:
		return "The values that members publish"
	case recipes.KindLimiter:
		return "Rate-limit keys"
	}
	s, _ := o.State.(recipes.RegisterState)
	if s.Hidden || slices.ContainsFunc(o.Entries, func(e recipes.Entry) bool { return e.Kind == "" }) { // another library's entry
		return "Stored values"
	}
	return ""
}
