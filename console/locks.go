package console

import (
	"net/http"
	"strings"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/recipes"
)

func (c *Console) lockRoutes() []route {
	return []route{
		{string(ui.SectionLocks), listParams, c.listPage},
		{ui.SearchPath, listParams, c.searchPage},
		{ui.HostPath, paramSpec{single: []string{"name", "backend", "cluster"}}.mistaking("name", "host", "q"), c.hostPage},
		{string(ui.SectionWaits), backendParams, c.panelPage(ui.SectionWaits, "waits")},
	}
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
	q.Backend, err = parseBackendFilter(ec)
	if err != nil {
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

// hostPage shows what the processes on one host hold, lead and wait for.
func (c *Console) hostPage(ec echo.Context) error {
	backend, err := parseBackendFilter(ec)
	if err != nil {
		return err
	}
	host := strings.TrimSpace(ec.QueryParam("name"))
	if host == "" || len(host) > live.MaxName {
		return echo.NewHTTPError(http.StatusNotFound, "A host name must be 1 to 512 bytes long. Specify it as /host?name=HOST.")
	}
	return writePage(ec, http.StatusOK, c.renderer(ec).Host(host, backend))
}
