package console

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
)

// requireVisiblePrefix protects a handler that filters by the parameter "prefix". If the principal can see no name
// with that prefix, an empty result would wrongly suggest that nothing is wrong.
func requireVisiblePrefix(next echo.HandlerFunc) echo.HandlerFunc {
	return func(ec echo.Context) error {
		p, prefix := principalOf(ec), ec.QueryParam("prefix")
		backends := p.pages.Model.BackendNames()
		if selected := p.pages.Model.Canonical(ec.QueryParam("backend")); slices.Contains(backends, selected) {
			backends = []string{selected}
		}
		if !slices.ContainsFunc(backends, func(b string) bool { return p.rights.MayAny(access.See, b, prefix) }) {
			return echo.NewHTTPError(http.StatusForbidden,
				fmt.Sprintf("You do not have permission to see any object whose name starts with “%s”.", displayName(prefix)))
		}
		return next(ec)
	}
}
