package ui

import (
	"cmp"
	"net/url"
	"strconv"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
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
	Section   Section   // the entry of the navigation that the page belongs to, or ""
	List      ListQuery // the list that the page shows, or that the user came from

	forBackend func(backend string) string // the targets of the backend menu; nil for the list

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
	m := r.page(title)
	v.Selected = cmp.Or(v.Selected, m.List.Backend)
	if v.Selected != "" {
		parameters += "&cluster=" + url.QueryEscape(v.Selected)
	}
	c := r.Pages.Since(v, 0)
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

// attention returns the number of problems that need attention on the selected backends.
func (m pageModel) attention() (a attention) {
	if m.Pages != nil {
		m.Pages.read(func(live.Tx) { a = m.Pages.problems.attention(m.List.Backend) })
	}
	return a
}

// currentness returns the aria-current attribute of a section's link.
func (m pageModel) currentness(section Section) string {
	return strconv.FormatBool(section == m.Section)
}

// asset returns the URL of a static file.
func (m pageModel) asset(name string) string { return m.Site.Base + m.Assets.Path(name) }

// listURL returns the URL of the list.
func (m pageModel) listURL() templ.SafeURL { return templ.SafeURL(m.Site.query(m.List)) }

// Error returns a page with an error message.
func (r Renderer) Error(title, message string) templ.Component {
	return errorPage(r.page(title), message)
}
