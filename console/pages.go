package console

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/a-h/templ"
	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/format/human"
)

// renderer returns the renderer for a request that is answered with a page.
func (c *Console) renderer(ec echo.Context) ui.Renderer {
	user := principalOf(ec)
	nonce, _ := ec.Get(nonceKey).(string)
	ec.Response().Header().Set("Referrer-Policy", "same-origin") // so that the next page can link back to a filtered list
	return ui.Renderer{
		Pages: user.pages, Site: c.site(), Assets: c.assets, Title: c.opts.Title, Version: c.opts.Version, User: user.name,
		ReadOnly: user.name == "" && !user.mayAll(access.Configure, "", ""),
		Nonce:    nonce, Referer: ec.Request().Referer(), Now: c.opts.Now(),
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

// panelPage returns the handler of a section that consists of the panel with the given name.
func (c *Console) panelPage(section ui.Section, name string) echo.HandlerFunc {
	return func(ec echo.Context) error {
		backend, err := parseBackendFilter(ec)
		if err != nil {
			return err
		}
		return writePage(ec, http.StatusOK, c.renderer(ec).Panel(section, ui.Panel{Name: name, Backend: backend}))
	}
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
