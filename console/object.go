package console

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/recipes"
)

const (
	recentHoldsTimeout = 2 * time.Second // an object's page works without its history
	maxRecentHolds     = 256
)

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
	return ui.View{Backend: b.Name, Object: o, ShowAll: ec.QueryParam("show") == "all"}, nil
}

func (c *Console) objectPage(ec echo.Context) error {
	v, err := parseObjectView(ec)
	if err != nil {
		return err
	}
	v.Items, err = parseItemQuery(ec, v)
	if err != nil {
		return err
	}
	v.Viewer = c.newViewer(ec, v)
	items := c.readItems(ec, v)
	return writePage(ec, http.StatusOK, c.renderer(ec).Object(v, ec.QueryParams(), items))
}

// newViewer returns the viewer for a request for an object's page or its update stream.
func (c *Console) newViewer(ec echo.Context, v ui.View) *ui.Viewer {
	user, ctx := principalOf(ec), ec.Request().Context()
	options := ui.ViewerOptions{Leaders: &c.leaders, Refusal: c.buttonRefusal(user, v.Backend, v.Object.Name)}
	options.Blockers, options.BackendURL = c.explainLock(user, v.Backend, v.Object.Name, 0), c.backends[v.Backend].url()
	options.ValuesRefusal = user.check(access.SeeValues, v.Backend, v.Object.Name)
	if c.opts.Record != nil {
		options.History = func() ([]recipes.HoldRecord, error) { return c.recentHolds(ctx, user, v) }
	}
	return user.pages.NewViewer(v, options)
}

// recentHolds reads the latest holds and waits of the view's object from the history.
func (c *Console) recentHolds(ctx context.Context, user principal, v ui.View) (holds []recipes.HoldRecord, _ error) {
	ctx, cancel := context.WithTimeout(ctx, recentHoldsTimeout)
	defer cancel()
	q := c.objectQuery(v)
	q.Limit = maxRecentHolds
	for h, err := range c.historyFor(user).Holds(ctx, q) {
		if err != nil {
			return nil, err
		}
		holds = append(holds, h.HoldRecord)
	}
	return holds, nil
}
