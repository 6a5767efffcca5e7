package console

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/redact"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

const itemTimeout = 10 * time.Second // for reading an item from its backend

const (
	noItemReadsMessage = "The console cannot read individual items from this backend."
	missingItemMessage = "The queue has no item with this ID. Either the ID is incorrect, or the item was completed or deleted."
)

var (
	errItemNotFound = echo.NewHTTPError(http.StatusNotFound, "Item not found.")
	errItemMissing  = echo.NewHTTPError(http.StatusNotFound, missingItemMessage)
	errNoItemReads  = errors.New("the backend's client cannot read items")
)

// itemPage shows an item. It reads the backend if the model lacks the item, or if the user may see its value. If the
// item has left its queue, the page shows its history instead.
func (c *Console) itemPage(ec echo.Context) error {
	user, name, id := principalOf(ec), ec.QueryParam("name"), ec.QueryParam("id")
	b, ok := user.pages.Model.Backend(ec.QueryParam("backend"))
	if !ok || name == "" || len(name) > live.MaxName || id == "" || len(id) > live.MaxName || !user.may(access.See, b.Name, name) {
		return errItemNotFound
	}
	page := ui.ItemPage{Backend: b, Queue: name, ID: id, List: ui.OriginList(ec.QueryParams()), ActionRefusal: c.buttonRefusal(user, b.Name, name)}
	refusal := user.check(access.SeeValues, b.Name, name)
	if refusal != "" {
		page.Refusal = "The item's value and errors are hidden. " + refusal
	}
	s, _ := user.pages.Model.Object(b.Name, recipes.Object{Kind: recipes.KindQueue, Name: name}).Object.State.(recipes.QueueState)
	if i := slices.IndexFunc(s.Items, func(item *recipes.ItemInfo) bool { return item.ID == id }); i >= 0 {
		page.Item.ItemInfo = *s.Items[i]
	}
	if refusal == "" || page.Item.ID == "" && (s.Omitted != nil || c.opts.Record != nil) {
		switch item, err := c.readItem(ec.Request().Context(), b, name, id); {
		case errors.Is(err, errNoItemReads):
			page.Refusal = noItemReadsMessage
		case errors.Is(err, errItemMissing):
			return c.pastItemPage(ec, page)
		case err != nil:
			return err
		case refusal != "":
			page.Item = redact.Item(item)
		default:
			page.Item = item
		}
	}
	return writePage(ec, http.StatusOK, c.renderer(ec).Item(page))
}

// readItem reads an item from its backend. The error is errNoItemReads or an [echo.HTTPError].
func (c *Console) readItem(ctx context.Context, b live.Backend, name, id string) (item recipes.QueuedItem[json.RawMessage], _ error) {
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	q, err := c.openQueue(ctx, b, name)
	if err != nil {
		return item, err
	}
	switch item, err = q.Item(ctx, id); {
	case isMissingItem(err):
		return item, errItemMissing
	case err != nil:
		return item, echo.NewHTTPError(http.StatusServiceUnavailable, "Cannot read the item: "+human.Escape(err.Error(), 300))
	}
	return item, nil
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
