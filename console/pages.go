package console

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/a-h/templ"
	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxName   = 512         // bytes, see recipes.Client.Mutex
	maxKind   = 64          // bytes, see recipes.Kind
	maxListed = 100         // rows that the list has without the script, unless asked for all
	viewRows  = "view=rows" // what the list asks the stream for
)

// pageModel is what all pages have around their content.
type pageModel struct {
	Site     site
	Title    string // of the page
	Head     string // of the console
	Version  string
	ReadOnly bool // nobody can change anything here
	Visitor  text // who is known to look
	Nonce    string
	Assets   map[string]string // by plain name, the addresses
	Kept     string            // the version of the assets

	List     listQuery // what the list shows that this is, or that one came from
	Clusters []clusterLink

	View     string // what the stream is asked for; "" for a page without one
	Epoch    string // "" to be given everything
	Revision string
	Now      string // ms since 1970
	Stamp    string // the same for people
	parts    []part
}

// part writes the part of that ID.
func (m pageModel) part(id string) templ.Component {
	for _, p := range m.parts {
		if p.id == id {
			return raw(p.fragment().html)
		}
	}
	return templ.NopComponent
}

func (c *Console) page(ec echo.Context, title string) pageModel {
	now := c.hub.now()
	m := pageModel{
		Site: c.hub.site, Title: title, Head: c.opts.Title, Version: c.opts.Version,
		Assets: map[string]string{}, Kept: c.assets.version,
		Now: millis(now), Stamp: stamp(now), Visitor: newText(c.visitor(ec).name),
	}
	m.ReadOnly = !c.opts.AllowChanges && c.visitor(ec).name == ""
	m.Nonce, _ = ec.Get(nonceKey).(string)
	if hub := c.visitor(ec).hub; hub != nil {
		m.show(hub, hub.cameFrom(ec.Request()))
	}
	ec.Response().Header().Set("Referrer-Policy", "same-origin")
	for name, hashed := range c.assets.names {
		m.Assets[name] = c.opts.BasePath + assetPath + hashed
	}
	return m
}

// show notes what the list shows.
func (m *pageModel) show(h *hub, q listQuery) { m.List, m.Clusters = q, h.clusterLinks(q) }

// up is the address of the list.
func (m pageModel) up() templ.SafeURL { return templ.SafeURL(m.Site.query(m.List)) }

// listModel is the page of all objects.
type listModel struct {
	pageModel
	Kinds kindsModel
	Rows  []*card
	Found int  // objects that the query has
	Total int  // objects, whether the query has them or not
	Cut   bool // there are more than these rows

	Single bool // all is on one backend, which needs no column
}

// count says how many objects the page has.
func (m listModel) count() string {
	if m.List.text == "" && m.List.kind == "" {
		return objects(m.Total)
	}
	return fmt.Sprintf("%d of %s", m.Found, objects(m.Total))
}

// listPage is the handler of the list.
func (c *Console) listPage(ec echo.Context) error {
	query, err := c.listQuery(ec)
	if err != nil {
		return err
	}
	hub := c.visitor(ec).hub
	m := listModel{pageModel: c.page(ec, "Objects"), Single: query.cluster != "" || len(hub.backends) == 1}
	m.show(hub, query)
	m.parts = hub.frame(query.cluster)
	most := maxListed
	if query.whole {
		most = math.MaxInt
	}
	m.Rows, m.Found, _ = hub.find(newFilter(query), most)
	m.Cut = len(m.Rows) < m.Found
	count := hub.tally(query.cluster)
	m.Total, m.Kinds = count.objects, newKindsModel(m.Site, count, query)
	m.View = viewRows
	return answer(ec, http.StatusOK, listPage(m))
}

// objectModel is the page of one object.
type objectModel struct {
	pageModel
	Backend backendView
	History string // the address of what the record has of it, "" for none
	Acts    actBar
	Hint    *hint // nil if there is something of the name
}

// objectPage is the handler of one object's page, whether there is one or not.
func (c *Console) objectPage(ec echo.Context) error {
	v, err := c.objectView(ec)
	if err != nil {
		return err
	}
	hub := c.visitor(ec).hub
	u := hub.current(v)
	name := newText(v.object.Name)
	m := objectModel{pageModel: c.page(ec, name.Shown), Backend: v.backend, Acts: c.newActBar(ec, v)}
	m.Hint = c.hintFor(ec.Request().Context(), c.visitor(ec), v)
	if c.opts.Record != nil {
		m.History = c.hub.site.history(v.backend.Name, v.object)
	}
	m.parts = u.parts
	m.View = "view=object&" + objectQuery(v.backend.Name, v.object)
	if v.whole {
		m.View += "&" + showAll
	}
	m.View += reasonQuery(v.reason)
	m.Epoch, m.Revision = hub.epoch, strconv.FormatUint(u.revision, 10)
	return answer(ec, http.StatusOK, objectPage(m))
}

// objectView reads which object is meant. Without a kind it is a lock.
func (c *Console) objectView(ec echo.Context) (view, error) {
	who := c.visitor(ec)
	b, ok := who.hub.backend(ec.FormValue("backend"))
	if !ok {
		return view{}, c.noBackend(ec.FormValue("backend"))
	}
	o := recipes.Object{Kind: recipes.Kind(cmp.Or(ec.FormValue("kind"), string(recipes.KindLock))), Name: ec.FormValue("name")}
	if o.Name == "" || len(o.Name) > maxName || len(o.Kind) > maxKind {
		return view{}, echo.NewHTTPError(http.StatusNotFound, "An object name must be 1 to 512 bytes long.")
	}
	if !who.may(access.See, b.Name, o.Name) {
		return view{}, echo.NewHTTPError(http.StatusForbidden, "You do not have permission to see this object. "+who.refusal(access.See, b.Name, o.Name))
	}
	return view{backend: b, object: o, whole: ec.QueryParam("show") == "all", reason: readReason(ec.QueryParam("error"))}, nil
}

// failed answers with a page that says what went wrong, or with a line.
func (c *Console) failed(err error, ec echo.Context) {
	if ec.Response().Committed {
		return
	}
	code, what := http.StatusInternalServerError, "An internal error occurred."
	var known *echo.HTTPError
	if errors.As(err, &known) {
		code, what = known.Code, http.StatusText(known.Code)
		if said, ok := known.Message.(string); ok && said != what {
			what = said
		} else if code == http.StatusNotFound {
			what = "Page not found."
		}
	}
	if path := ec.Request().URL.Path; strings.HasPrefix(path, c.opts.BasePath+apiPath) || path == c.hub.site.socket() { // programs ask there
		_ = ec.String(code, what+"\n")
		return
	}
	m := c.page(ec, strconv.Itoa(code)+" "+http.StatusText(code))
	_ = answer(ec, code, errorPage(m, what)) // whoever asked has gone
}

// answer writes a page as it is rendered: what is long in it is shared with others, and not copied for a reader
// who may be slow.
func answer(ec echo.Context, code int, content templ.Component) error {
	ec.Response().Header().Set(echo.HeaderContentType, echo.MIMETextHTMLCharsetUTF8)
	ec.Response().WriteHeader(code)
	w := bufio.NewWriterSize(ec.Response(), maxPiece/2)
	if err := content.Render(context.Background(), w); err != nil {
		return err // the reader has gone
	}
	return w.Flush()
}
