package console

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/recipes"
)

const itemTimeout = 10 * time.Second // for reading an item from its backend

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
