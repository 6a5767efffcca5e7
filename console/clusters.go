package console

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/a-h/templ"
	"github.com/labstack/echo/v4"
)

// A clusterLink leads to the list of one backend, or of all.
type clusterLink struct {
	Name    string // "" for all
	Href    templ.SafeURL
	Current bool
}

// clusterLinks are for the head of a page: they keep what the list is filtered by otherwise. One backend needs none.
func (h *hub) clusterLinks(q listQuery) []clusterLink {
	if len(h.backends) == 1 {
		return nil
	}
	link := func(name string) clusterLink {
		return clusterLink{Name: name, Href: templ.SafeURL(h.site.query(q.in(name))), Current: name == q.cluster}
	}
	links := []clusterLink{link("")}
	for _, b := range h.backends {
		links = append(links, link(b.name))
	}
	return links
}

// listQuery reads what a list is asked for.
func (c *Console) listQuery(ec echo.Context) (listQuery, error) {
	q := readQuery(ec.QueryParam)
	if name := ec.QueryParam("cluster"); name != "" {
		b, ok := c.visitor(ec).hub.backend(name)
		if !ok {
			return q, c.noBackend(name)
		}
		q.cluster = b.Name
	}
	return q, nil
}

func (c *Console) noBackend(name string) error {
	return echo.NewHTTPError(http.StatusNotFound, fmt.Sprintf("Backend “%s” not found.", escape(name, 100)))
}

// cameFrom is what the list was asked for from which a link led to this page, so that another can lead back. Browsers
// say so to pages of the same site, see page.
func (h *hub) cameFrom(r *http.Request) listQuery {
	from, err := url.Parse(r.Referer())
	if err != nil || from.Path != h.site.list() {
		return listQuery{}
	}
	q := readQuery(from.Query().Get)
	if q.cluster = h.canonical(q.cluster); len(h.cluster(q.cluster)) == 0 {
		q.cluster = ""
	}
	return q
}
