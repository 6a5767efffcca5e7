package ui

import (
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// Paths that pages refer to, relative to [Site.Base].
const (
	ActionPath   = "/act"
	AssetPath    = "/assets/"
	SocketPath   = "/socket"
	DiagnosePath = "/diagnose"
)

const (
	showAll   = "show=all" // the URL parameter that disables truncation
	maxSearch = 200        // characters of search text
	maxKinds  = 32         // in a filter
)

// A Site builds the URLs of the console's pages.
type Site struct {
	Base string // the path at which the console is mounted, without a trailing slash
}

// List returns the URL of the unfiltered list.
func (s Site) List() string { return s.Base + string(SectionLocks) }

// Object returns the URL of an object's page, or "" if its name is too long for a URL.
func (s Site) Object(backend string, o recipes.Object) string {
	if len(o.Name) > live.MaxName {
		return ""
	}
	return s.Base + "/object?" + objectQuery(backend, o)
}

func (s Site) problems() string    { return s.Base + "/problems" }
func (s Site) acknowledge() string { return s.Base + "/acknowledge" }

func (s Site) problemsOf(backend string) string {
	return s.page("/problems", url.Values{"backend": {backend}})
}

func (s Site) history(backend string, o recipes.Object) string {
	return s.Base + "/history?" + objectQuery(backend, o)
}

func (s Site) item(backend, queue, id string) string {
	return s.Base + "/item?backend=" + url.QueryEscape(backend) + "&name=" + escapeName(queue) + "&id=" + url.QueryEscape(id)
}

// query returns the URL of a filtered list.
func (s Site) query(l ListQuery) string {
	values := url.Values{"q": {l.Text}, "kind": {string(l.Kind)}, "cluster": {l.Backend}}
	maps.DeleteFunc(values, func(_ string, v []string) bool { return v[0] == "" })
	if !l.Order.IsDefault() {
		values.Set("sort", l.Order.String())
	}
	if l.ShowAll {
		values.Set("show", "all")
	}
	if len(values) == 0 {
		return s.List()
	}
	return s.List() + "?" + values.Encode()
}

// objectQuery returns the URL parameters that identify an object.
func objectQuery(backend string, o recipes.Object) string {
	return "backend=" + url.QueryEscape(backend) + "&kind=" + url.QueryEscape(string(o.Kind)) + "&name=" + escapeName(o.Name)
}

// escapeName is url.QueryEscape, except that it keeps slashes, which are common in names and valid in queries.
func escapeName(name string) string { return strings.ReplaceAll(url.QueryEscape(name), "%2F", "/") }

// A ListQuery holds the parameters of the list page.
type ListQuery struct {
	Text    string
	Kind    recipes.Kind // one kind or a comma-separated list; "" for all
	Backend string       // "" for all
	Order   live.Order
	ShowAll bool
}

// ParseListQuery reads a query from URL parameters. It ignores invalid values.
func ParseListQuery(values url.Values) ListQuery {
	l := ListQuery{Text: parseSearch(values.Get("q")), Order: live.ByName, ShowAll: values.Get("show") == "all"}
	kinds, _ := parse.List(strings.Join(values["kind"], ",")) // an empty list selects all kinds
	invalid := func(kind string) bool { return len(kind) > live.MaxKind || termtext.Escape(kind) != kind }
	if len(kinds) <= maxKinds && !slices.ContainsFunc(kinds, invalid) {
		l.Kind = recipes.Kind(strings.Join(kinds, ","))
	}
	if backend := values.Get("cluster"); live.InvalidBackendNameReason(backend) == "" {
		l.Backend = backend
	}
	id, reverse := strings.CutPrefix(values.Get("sort"), "-")
	if slices.ContainsFunc(columns, func(c column) bool { return c.ID == id }) {
		l.Order = live.Order{Column: id, Reverse: reverse}
	}
	return l
}

// parseSearch normalizes and truncates search text, and escapes it like the text that it is matched against.
func parseSearch(q string) string {
	words := strings.Fields(q[:min(len(q), utf8.UTFMax*maxSearch)])
	for i, word := range words {
		words[i] = termtext.Escape(word)
	}
	text := []rune(strings.Join(words, " "))
	return strings.TrimSpace(string(text[:min(len(text), maxSearch)]))
}

// Filter returns the model's filter for the query.
func (l ListQuery) Filter() live.Filter { return live.NewFilter(l.Text, l.Kind, l.Backend, l.Order) }

func (l ListQuery) withKind(kind recipes.Kind) ListQuery {
	l.Kind, l.ShowAll = kind, false
	return l
}

func (l ListQuery) withBackend(backend string) ListQuery {
	l.Backend, l.ShowAll = backend, false
	return l
}

// sortedBy returns the query sorted by c, or in the reverse order if it already is.
func (l ListQuery) sortedBy(c column) ListQuery {
	l.Order = live.Order{Column: c.ID, Reverse: c.ID == l.Order.Column && !l.Order.Reverse}
	return l
}

func (l ListQuery) withAllRows() ListQuery {
	l.ShowAll = true
	return l
}

// A column is a sortable column of the list.
type column struct {
	ID, Title  string // ID is the live.Order column
	Descending bool   // its natural order starts with the largest value
}

var columns = []column{
	{ID: "name", Title: "Name"},
	{ID: "kind", Title: "Kind"},
	{ID: "backend", Title: "Backend"},
	{ID: "holder", Title: "Holder / state"},
	{ID: "held", Descending: true},
	{ID: "queue", Title: "Waiters", Descending: true},
}

// ariaSort returns the column's aria-sort attribute in a list with the given order.
func (c column) ariaSort(o live.Order) string {
	switch {
	case c.ID != o.Column:
		return "none"
	case c.Descending != o.Reverse:
		return "descending"
	}
	return "ascending"
}
