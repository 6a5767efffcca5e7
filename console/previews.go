package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxPreviews     = 25              // items per request
	maxPreviewReads = 8               // concurrent reads for all users together
	previewTimeout  = 3 * time.Second // per request
)

var previewParams = paramSpec{single: []string{"backend", "name"}, repeatable: []string{"id"}}.mistaking("id", itemNames...)

// An itemPreview is the start of an item's value, escaped for display. Preview is empty if the item no longer exists.
type itemPreview struct {
	ID      string `json:"id"`
	Preview string `json:"preview"`
}

// previewHandler returns the handler that items.js calls. Previews are never cached or streamed, so each one is subject
// to the permissions of the user who requests it.
func (c *Console) previewHandler() echo.HandlerFunc {
	slots := make(chan struct{}, maxPreviewReads)
	return func(ec echo.Context) error {
		b, err := findBackend(ec, ec.QueryParam("backend"))
		if err != nil {
			return err
		}
		name, ids := ec.QueryParam("name"), ec.QueryParams()["id"]
		if name == "" || len(name) > live.MaxName {
			return echo.NewHTTPError(http.StatusNotFound, "A queue name must be 1 to 512 bytes long.")
		}
		if refusal := principalOf(ec).check(access.SeeValues, b.Name, name); refusal != "" {
			return echo.NewHTTPError(http.StatusForbidden, "The values of this queue's items are hidden. "+refusal)
		}
		if len(ids) == 0 || len(ids) > maxPreviews {
			return echo.NewHTTPError(http.StatusBadRequest, fmt.Sprintf("Specify 1 to %d items with the parameter “id”.", maxPreviews))
		}
		ctx, cancel := context.WithTimeout(ec.Request().Context(), previewTimeout)
		defer cancel()
		q, err := c.openQueue(ctx, b, name)
		if errors.Is(err, errNoItemReads) {
			return echo.NewHTTPError(http.StatusNotFound, noItemReadsMessage)
		} else if err != nil {
			return err
		}
		previews, err := readPreviews(ctx, q, ids, slots)
		if len(previews) == 0 {
			return echo.NewHTTPError(http.StatusServiceUnavailable, "Cannot read the items: "+human.Escape(err.Error(), 300))
		}
		return ec.JSON(http.StatusOK, map[string][]itemPreview{"items": previews})
	}
}

// readPreviews returns the previews that it can read before ctx is done, and an error if any are missing. Each read
// occupies one of the slots.
func readPreviews(ctx context.Context, q *recipes.Queue[json.RawMessage], ids []string, slots chan struct{}) ([]itemPreview, error) {
	previews, errs := make([]*itemPreview, len(ids)), make([]error, len(ids))
	var reads sync.WaitGroup
	for i, id := range ids {
		select {
		case <-ctx.Done():
			errs[i] = ctx.Err()
		case slots <- struct{}{}:
			reads.Go(func() {
				defer func() { <-slots }()
				switch item, err := q.Item(ctx, id); {
				case err == nil, isMissingItem(err):
					previews[i] = &itemPreview{id, ui.Preview(item.Raw)}
				default:
					errs[i] = err
				}
			})
		}
	}
	reads.Wait()
	var found []itemPreview
	for _, p := range slices.DeleteFunc(previews, func(p *itemPreview) bool { return p == nil }) {
		found = append(found, *p)
	}
	return found, cmp.Or(errs...)
}
