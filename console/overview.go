package console

import (
	"net/http"
	"slices"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/internal/ui"
)

func (c *Console) overviewRoutes() []route {
	return []route{
		{"/", listParams, c.homePage},
		{string(ui.SectionOverview), backendParams, c.overviewPage},
		{"/problems", backendParams, c.problemsPage},
		{ui.FreezePath, backendParams, c.freezePage},
	}
}

// homePage shows the overview. Earlier versions had the list here, so a URL with the list's parameters still shows it.
func (c *Console) homePage(ec echo.Context) error {
	if !slices.ContainsFunc([]string{"q", "kind", "cluster", "backend", "sort", "show"}, ec.QueryParams().Has) {
		return c.overviewPage(ec)
	}
	return c.listPage(ec)
}

func (c *Console) overviewPage(ec echo.Context) error {
	backend, err := parseBackendFilter(ec)
	if err != nil {
		return err
	}
	return writePage(ec, http.StatusOK, c.renderer(ec).Overview(backend, ec.QueryParams(), c.overviewTrends(ec, backend)))
}

func (c *Console) problemsPage(ec echo.Context) error {
	backend, err := parseBackendFilter(ec)
	if err != nil {
		return err
	}
	return writePage(ec, http.StatusOK, c.renderer(ec).Problems(backend))
}

func (c *Console) freezePage(ec echo.Context) error {
	backend, err := parseBackendFilter(ec)
	if err != nil {
		return err
	}
	return writePage(ec, http.StatusOK, c.renderer(ec).Freeze(backend))
}
