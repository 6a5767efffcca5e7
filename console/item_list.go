package console

import (
	"context"
	"errors"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/itemsearch"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/recipes"
)

const (
	itemSearchTime  = 10 * time.Second // after this time, a search that can be continued stops
	itemListTimeout = 45 * time.Second // less than the usual timeout of a proxy
)

var errSearchBusy = errors.New("the console is busy with other searches")

// parseItemQuery returns the items that a request selects, if the view shows a queue.
func parseItemQuery(ec echo.Context, v ui.View) (ui.ItemQuery, error) {
	if v.Object.Kind != recipes.KindQueue {
		return ui.ItemQuery{}, nil
	}
	q, ok := ui.ParseItemQuery(ec.QueryParams())
	if !ok {
		return q, badParameter("state", ec.QueryParam("state"), "use all, ready, delayed, taken or dead")
	}
	q.SeesValues = principalOf(ec).may(access.SeeValues, v.Backend, v.Object.Name)
	return q, nil
}

// readItems reads the view's items from the backend. It returns nil if the page lists the model's items instead, because
// they are sufficient or because the backend is known to be unreadable.
func (c *Console) readItems(ec echo.Context, v ui.View) *itemsearch.Page {
	s := principalOf(ec).pages.Model.Object(v.Backend, v.Object)
	state, _ := s.Object.State.(recipes.QueueState)
	if v.Object.Kind != recipes.KindQueue || s.Stale || !v.Items.NeedsBackend(state) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), itemListTimeout)
	defer cancel()
	q, err := c.openQueue(ctx, *s.Backend, v.Object.Name)
	if err != nil {
		return nil
	}
	if state.Total() > recipes.LargeQueue { // a full search of a smaller queue is fast
		if page := v.Items.ByID(ctx, q, c.opts.Now()); page != nil {
			return page
		}
	}
	if v.Items.Filtered() { // it may read the whole queue
		select {
		case c.queueReads <- struct{}{}:
			defer func() { <-c.queueReads }()
		case <-ctx.Done():
			return &itemsearch.Page{Err: errSearchBusy}
		}
	}
	start := c.opts.Now()
	return new(v.Items.FromBackend(ctx, q, func() bool { return c.opts.Now().Sub(start) > itemSearchTime }))
}
