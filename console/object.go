package console

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/recipes"
)

const (
	lastHoldTimeout = 2 * time.Second // for an optional hint from the history
	maxErrorClass   = 1000            // bytes; no dead letter has a longer error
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
