package ui

import (
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxListed = 100         // rows on the initial list page, unless all are requested
	viewRows  = "view=rows" // the stream parameters of the list page
)

// A Renderer creates complete pages in response to one request.
type Renderer struct {
	Pages    *Pages // what the user may see; nil if the user is not authenticated, in which case only Error may be called
	Site     Site
	Assets   *Assets
	Title    string // of the console
	Version  string
	User     string // "" if authentication is disabled
	ReadOnly bool   // no user can perform actions
	Nonce    string // for the content security policy
	Referer  string
	Now      time.Time
}

// pageModel is the data of the layout that all pages share.
type pageModel struct {
	Renderer
	PageTitle string
	List      ListQuery // the list that the page shows, or that the user came from

	// The parameters for connecting to the stream. View is empty for a page without updates, and an empty Epoch
	// requests a snapshot.
	View, Epoch, Revision string
	parts                 []*Part
}

func (r Renderer) page(title string) pageModel {
	m := pageModel{Renderer: r, PageTitle: title}
	// Link back to the list with the filter that the user came from.
	if from, err := url.Parse(r.Referer); r.Pages != nil && err == nil && from.Path == r.Site.List() {
		m.List = ParseListQuery(from.Query())
		b, _ := r.Pages.Model.Backend(m.List.Backend)
		m.List.Backend = b.Name
	}
	return m
}

// livePage returns a page that contains a view and resumes it from the stream with the given parameters.
func (r Renderer) livePage(title string, v View, parameters string) pageModel {
	m, c := r.page(title), r.Pages.Since(v, 0)
	m.parts, m.View, m.Epoch, m.Revision = c.Parts, parameters, r.Pages.Model.Epoch, strconv.FormatUint(c.Revision, 10)
	return m
}

// part returns the page's part with the given ID.
func (m pageModel) part(id string) templ.Component {
	for _, p := range m.parts {
		if p.ID == id {
			return raw(p.HTML())
		}
	}
	return templ.NopComponent
}

// asset returns the URL of a static file.
func (m pageModel) asset(name string) string { return m.Site.Base + m.Assets.Path(name) }

// listURL returns the URL of the list.
func (m pageModel) listURL() templ.SafeURL { return templ.SafeURL(m.Site.query(m.List)) }

// A backendLink leads to the list of one backend, or of all backends if Name is empty.
type backendLink struct {
	Name    string
	Href    templ.SafeURL
	Current bool
}

// backendLinks returns the entries of the backend menu, which keep the rest of the filter. One backend needs no menu.
func (m pageModel) backendLinks() (links []backendLink) {
	if m.Pages == nil || len(m.Pages.Model.BackendNames()) == 1 {
		return nil
	}
	for _, name := range append([]string{""}, m.Pages.Model.BackendNames()...) {
		links = append(links, backendLink{name, templ.SafeURL(m.Site.query(m.List.withBackend(name))), name == m.List.Backend})
	}
	return links
}

// Error returns a page with an error message.
func (r Renderer) Error(title, message string) templ.Component {
	return errorPage(r.page(title), message)
}

// listModel is the data of the list page.
type listModel struct {
	pageModel
	Kinds  kindsModel
	Rows   []*live.Snapshot
	Found  int  // objects that match the query
	Total  int  // objects on the selected backends
	Single bool // only one backend is shown, so its column is hidden
}

// count describes the number of objects.
func (m listModel) count() string {
	total := human.Plural(m.Total, "object", "objects")
	if m.List.Text == "" && m.List.Kind == "" {
		return total
	}
	return fmt.Sprintf("%d of %s", m.Found, total)
}

// List returns the list page.
func (r Renderer) List(q ListQuery) templ.Component {
	p := r.Pages
	m := listModel{pageModel: r.page("Objects"), Single: q.Backend != "" || len(p.Model.BackendNames()) == 1}
	limit := maxListed
	if q.ShowAll {
		limit = math.MaxInt
	}
	var totals live.Totals
	p.read(func(tx live.Tx) {
		m.parts = slices.Concat(p.statusParts(tx), p.listParts(tx, summaryKey{backend: q.Backend}))
		m.Rows, m.Found = tx.Find(q.Filter(), limit)
		totals = tx.Totals(q.Backend)
	})
	m.List, m.View, m.Total, m.Kinds = q, viewRows, totals.Objects, newKindsModel(r.Site, totals.Counts, q)
	return listPage(m)
}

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
	if opts.LastHold != nil {
		m.History = r.Site.history(v.Backend, v.Object)
	}
	return objectPage(m)
}
