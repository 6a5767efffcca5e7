package console

import (
	"context"
	"net/http"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// maxItemClaims limits the claims on the page of an item that has left its queue.
const maxItemClaims = 100

// pastItemPage shows the history of an item that is not in its queue. The caller must have checked that the user may see
// the queue.
func (c *Console) pastItemPage(ec echo.Context, page ui.ItemPage) error {
	if c.opts.Record == nil {
		return errItemMissing
	}
	claims, more, err := c.readItemClaims(ec.Request().Context(), principalOf(ec), page.Backend, page.Queue, page.ID)
	switch {
	case err != nil:
		return historyError(err)
	case len(claims) == 0:
		return echo.NewHTTPError(http.StatusNotFound, "The queue has no item with this ID, and neither has the history. Either the ID is incorrect, "+
			"or the item was deleted, or its attempts were not recorded or are no longer kept.")
	}
	return writePage(ec, http.StatusOK, c.renderer(ec).PastItem(page, claims, more))
}

// readItemClaims returns the latest recorded claims on an item, newest first, and reports whether there are more.
func (c *Console) readItemClaims(ctx context.Context, user principal, b live.Backend, name, id string) (claims []recipes.HoldRecord, more bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	q := record.Query{Backend: c.names.recorded(b.Name), Kinds: []recipes.Kind{recipes.KindQueue}, Name: name, Part: id, Limit: -1}
	for h, err := range c.historyFor(user).Holds(ctx, q) {
		switch {
		case err != nil:
			return nil, false, err
		case h.Part != id: // a Recorder may ignore Query.Part
		case len(claims) == maxItemClaims:
			return claims, true, nil
		default:
			claims = append(claims, h.HoldRecord)
		}
	}
	return claims, false, nil
}
