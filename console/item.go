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
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

const itemTimeout = 10 * time.Second // for reading an item from its backend

const noItemReadsMessage = "The console cannot read individual items from this backend."

var (
	errItemNotFound = echo.NewHTTPError(http.StatusNotFound, "Item not found.")
	errNoItemReads  = errors.New("the backend's client cannot read items")
)

// itemPage reads an item from its backend, because the model contains neither the values nor the output of work.
func (c *Console) itemPage(ec echo.Context) error {
	user, name, id := principalOf(ec), ec.QueryParam("name"), ec.QueryParam("id")
	b, ok := user.pages.Model.Backend(ec.QueryParam("backend"))
	if !ok || name == "" || len(name) > live.MaxName || id == "" || len(id) > live.MaxName || !user.may(access.See, b.Name, name) {
		return errItemNotFound
	}
	page := ui.ItemPage{Backend: b, Queue: name, ID: id, ActionRefusal: c.buttonRefusal(user, b.Name, name)}
	if refusal := user.check(access.SeeValues, b.Name, name); refusal != "" {
		page.Refusal = "The item's value and errors are hidden. " + refusal
		return writePage(ec, http.StatusOK, c.renderer(ec).Item(page))
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), itemTimeout)
	defer cancel()
	q, err := c.openQueue(ctx, b, name)
	if errors.Is(err, errNoItemReads) {
		page.Refusal = noItemReadsMessage
		return writePage(ec, http.StatusOK, c.renderer(ec).Item(page))
	} else if err != nil {
		return err
	}
	switch page.Item, err = q.Item(ctx, id); {
	case isMissingItem(err):
		return echo.NewHTTPError(http.StatusNotFound, "This item is no longer in the queue. It was completed or removed.")
	case err != nil:
		return echo.NewHTTPError(http.StatusServiceUnavailable, "Cannot read the item: "+human.Escape(err.Error(), 300))
	}
	return writePage(ec, http.StatusOK, c.renderer(ec).Item(page))
}

// openQueue returns a queue for reading items. The error is errNoItemReads or an [echo.HTTPError].
func (c *Console) openQueue(ctx context.Context, b live.Backend, name string) (*recipes.Queue[json.RawMessage], error) {
	if b.Leases { // a LateWatcher may stay with its lease client
		return nil, errNoItemReads
	}
	watcher, err := awaitClient(ctx, c.backends[b.Name].Client)
	if err != nil {
		return nil, echo.NewHTTPError(http.StatusServiceUnavailable, "Cannot read the item: the console has not connected to its backend yet.")
	}
	client, ok := watcher.(*recipes.Client)
	if !ok {
		return nil, errNoItemReads
	}
	q, err := recipes.NewQueue[json.RawMessage](client, name, nil)
	if err != nil {
		return nil, errItemNotFound
	}
	return q, nil
}

// isMissingItem reports whether an error of Queue.Item means that the queue has no such item.
func isMissingItem(err error) bool {
	return errors.Is(err, recipes.ErrConflict) || errors.Is(err, recipes.ErrInvalid)
}
