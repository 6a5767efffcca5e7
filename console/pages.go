package console

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/a-h/templ"
	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/recipes"
)

const (
	itemTimeout     = 10 * time.Second // for reading an item from its backend
	lastHoldTimeout = 2 * time.Second  // for an optional hint from the history
	maxErrorClass   = 1000             // bytes; no dead letter has a longer error
)

// renderer returns the renderer for a request that is answered with a page.
func (c *Console) renderer(ec echo.Context) ui.Renderer {
	user := principalOf(ec)
	nonce, _ := ec.Get(nonceKey).(string)
	ec.Response().Header().Set("Referrer-Policy", "same-origin") // so that the next page can link back to a filtered list
	return ui.Renderer{
		Pages: user.pages, Site: c.site(), Assets: c.assets, Title: c.opts.Title, Version: c.opts.Version, User: user.name,
		ReadOnly: !c.opts.AllowChanges && user.name == "", Nonce: nonce, Referer: ec.Request().Referer(), Now: c.opts.Now(),
	}
}

// writePage streams a page, so that its large shared parts are not copied for a slow client.
func writePage(ec echo.Context, code int, content templ.Component) error {
	ec.Response().Header().Set(echo.HeaderContentType, echo.MIMETextHTMLCharsetUTF8)
	ec.Response().WriteHeader(code)
	w := bufio.NewWriterSize(ec.Response(), writeChunk/2)
	if err := content.Render(context.Background(), w); err != nil {
		return err
	}
	return w.Flush()
}

func (c *Console) listPage(ec echo.Context) error {
	query, err := parseListQuery(ec)
	if err != nil {
		return err
	}
	return writePage(ec, http.StatusOK, c.renderer(ec).List(query))
}

// parseListQuery reads the filters of the object list. Unlike ui.ParseListQuery, it refuses invalid ones.
func parseListQuery(ec echo.Context) (q ui.ListQuery, err error) {
	q = ui.ParseListQuery(ec.QueryParams())
	if q.Backend, err = parseBackendFilter(ec); err != nil {
		return q, err
	}
	if text := strings.Join(ec.QueryParams()["kind"], ""); text != "" && q.Kind == "" {
		return q, badParameter("kind", text, expectedKinds)
	}
	selects := func(kind recipes.Kind) bool {
		found := 0
		principalOf(ec).pages.Model.View(func(tx live.Tx) { _, found = tx.Find(live.NewFilter("", kind, q.Backend, live.ByName), 1) })
		return found > 0
	}
	for kind := range strings.SplitSeq(string(q.Kind), ",") {
		if err := checkKind(recipes.Kind(kind), selects); err != nil {
			return q, err
		}
	}
	return q, nil
}

// parseBackendFilter returns the name of the backend that the parameter cluster or backend selects, or "" for all.
func parseBackendFilter(ec echo.Context) (string, error) {
	name := cmp.Or(ec.QueryParam("cluster"), ec.QueryParam("backend"))
	if name == "" {
		return "", nil
	}
	b, err := findBackend(ec, name)
	return b.Name, err
}

// findBackend returns the backend with the given name or former name, if the user may see it.
func findBackend(ec echo.Context, name string) (live.Backend, error) {
	b, ok := principalOf(ec).pages.Model.Backend(name)
	if !ok {
		return b, echo.NewHTTPError(http.StatusNotFound, fmt.Sprintf("Backend “%s” not found.", human.Escape(name, 100)))
	}
	return b, nil
}

// parseObjectView returns the object that a request selects, if the user may see it. The kind defaults to lock.
func parseObjectView(ec echo.Context) (ui.View, error) {
	b, err := findBackend(ec, ec.FormValue("backend"))
	if err != nil {
		return ui.View{}, err
	}
	o := recipes.Object{Kind: cmp.Or(recipes.Kind(ec.FormValue("kind")), recipes.KindLock), Name: ec.FormValue("name")}
	if o.Name == "" || len(o.Name) > live.MaxName || len(o.Kind) > live.MaxKind {
		return ui.View{}, echo.NewHTTPError(http.StatusNotFound, "An object name must be 1 to 512 bytes long.")
	}
	if refusal := principalOf(ec).check(access.See, b.Name, o.Name); refusal != "" {
		return ui.View{}, echo.NewHTTPError(http.StatusForbidden, "You do not have permission to see this object. "+refusal)
	}
	if err := checkKind(o.Kind, func(kind recipes.Kind) bool {
		return !principalOf(ec).pages.Model.Object(b.Name, recipes.Object{Kind: kind, Name: o.Name}).Object.Gone()
	}); err != nil {
		return ui.View{}, err
	}
	class := ec.QueryParam("error")
	return ui.View{Backend: b.Name, Object: o, ShowAll: ec.QueryParam("show") == "all", ErrorClass: class[:min(len(class), maxErrorClass)]}, nil
}

func (c *Console) objectPage(ec echo.Context) error {
	v, err := parseObjectView(ec)
	if err != nil {
		return err
	}
	user := principalOf(ec)
	opts := ui.ObjectOptions{Query: ec.QueryParams(), Refusal: func(a *action.Action) string {
		if c.backends[v.Backend].Act == nil || !c.allowsActions() {
			return "" // the button leads to the equivalent command
		}
		return user.check(a.Permission, v.Backend, v.Object.Name)
	}}
	if c.opts.Record != nil {
		opts.LastHold = func() (last recipes.HoldRecord) {
			ctx, cancel := context.WithTimeout(ec.Request().Context(), lastHoldTimeout)
			defer cancel()
			q := c.objectQuery(v)
			q.Limit = 1
			for h, err := range c.historyFor(user).Holds(ctx, q) {
				if err == nil {
					last = h.HoldRecord
				}
			}
			return last
		}
	}
	return writePage(ec, http.StatusOK, c.renderer(ec).Object(v, opts))
}

func (c *Console) problemsPage(ec echo.Context) error {
	return writePage(ec, http.StatusOK, c.renderer(ec).Problems())
}

// itemPage reads an item from its backend, because the model contains neither the values nor the output of work.
func (c *Console) itemPage(ec echo.Context) error {
	user, backend, name, id := principalOf(ec), ec.QueryParam("backend"), ec.QueryParam("name"), ec.QueryParam("id")
	b, ok := user.pages.Model.Backend(backend)
	if !ok || name == "" || len(name) > live.MaxName || id == "" || len(id) > live.MaxName || !user.may(access.See, backend, name) {
		return echo.NewHTTPError(http.StatusNotFound, "Item not found.")
	}
	r := c.renderer(ec)
	var item recipes.QueuedItem[json.RawMessage]
	if refusal := user.check(access.SeeValues, b.Name, name); refusal != "" {
		return writePage(ec, http.StatusOK, r.Item(b.Name, name, id, item, "The item's value and errors are hidden. "+refusal))
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), itemTimeout)
	defer cancel()
	var watcher Watcher
	var err error
	if !b.Leases { // a LateWatcher may stay with its lease client
		if watcher, err = awaitClient(ctx, c.backends[b.Name].Client); err != nil {
			return echo.NewHTTPError(http.StatusServiceUnavailable, "Cannot read the item: the console has not connected to its backend yet.")
		}
	}
	client, ok := watcher.(*recipes.Client)
	if !ok {
		return writePage(ec, http.StatusOK, r.Item(b.Name, name, id, item, "The console cannot read individual items from this backend."))
	}
	q, err := recipes.NewQueue[json.RawMessage](client, name, nil)
	if err != nil {
		return echo.NewHTTPError(http.StatusNotFound, "Item not found.")
	}
	switch item, err = q.Item(ctx, id); {
	case errors.Is(err, recipes.ErrConflict), errors.Is(err, recipes.ErrInvalid):
		return echo.NewHTTPError(http.StatusNotFound, "This item is no longer in the queue. It was completed or removed.")
	case err != nil:
		return echo.NewHTTPError(http.StatusServiceUnavailable, "Cannot read the item: "+human.Escape(err.Error(), 300))
	}
	return writePage(ec, http.StatusOK, r.Item(b.Name, name, id, item, ""))
}

func (c *Console) asset(ec echo.Context) error {
	file, ok := c.assets.Lookup(ec.Param("name"))
	if !ok {
		return echo.NewHTTPError(http.StatusNotFound, fmt.Sprintf("File “%s” not found.", human.Escape(ec.Param("name"), 100)))
	}
	h := ec.Response().Header()
	h.Set("Cache-Control", "public, max-age=31536000, immutable")
	h.Set("ETag", file.ETag)
	if ec.Request().Header.Get("If-None-Match") == file.ETag {
		return ec.NoContent(http.StatusNotModified)
	}
	return ec.Blob(http.StatusOK, file.ContentType, file.Data)
}
