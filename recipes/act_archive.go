package recipes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Each audit entry rewrites the head of the log, so the head must stay small. When it is full, its older half becomes a page of the
// archive. The page is written first, so a crash leaves those entries in both places, and never in neither.
const (
	maxHeadActs  = 100
	maxHeadBytes = 32 << 10

	actRetention    = 30 * 24 * time.Hour
	maxArchiveBytes = 4 << 20

	actPagePrefix = "page-" // followed by the page's Total
)

// archiveIfFull copies the older half of a full head to the archive, and returns those entries. The page depends only on
// the head, so concurrent and delayed writers store the same one.
func (c *Client) archiveIfFull(ctx context.Context, head actLog) ([]Act, error) {
	encoded, err := json.Marshal(head)
	if err != nil || len(head.Acts) < maxHeadActs && len(encoded) < maxHeadBytes {
		return nil, err
	}
	older := head.Acts[:len(head.Acts)/2]
	page := actLog{Total: head.earlier() + uint64(len(older)), Acts: older}
	if err := auditRegister(c, fmt.Sprintf("%s%012d", actPagePrefix, page.Total)).set(ctx, page); err != nil {
		return nil, err
	}
	return older, nil
}

// listArchive returns the stored pages, oldest first.
func (c *Client) listArchive(ctx context.Context) ([]driver.Entry, error) {
	pages, err := c.list(ctx, driver.Scope{Space: driver.SpaceAct, Name: actPagePrefix, Prefix: true})
	if err != nil {
		return nil, fmt.Errorf("read older audit entries: %w", err)
	}
	slices.SortFunc(pages, func(a, b driver.Entry) int { return cmp.Compare(a.Queue.Name, b.Queue.Name) })
	return pages, nil
}

// withArchive returns head, preceded by the pages that lead up to it, unless the caller knows all entries before head.
func (c *Client) withArchive(ctx context.Context, head actLog, known uint64) (logs []actLog, _ error) {
	if head.earlier() > known {
		pages, err := c.listArchive(ctx)
		if err != nil {
			return nil, err
		}
		for _, e := range pages {
			// A malformed page becomes a gap. A later page is not part of this head's past.
			if page, _, err := readStored[actLog](e); err == nil && page.Total <= head.Total {
				logs = append(logs, page)
			}
		}
	}
	logs = append(logs, head)
	slices.SortStableFunc(logs, func(a, b actLog) int { return cmp.Compare(a.earlier(), b.earlier()) })
	return logs, nil
}

// pruneArchive deletes the pages that are too old or exceed the size limit. The oldest of the entries that were just archived serves
// as the current time, so that a few wrong clocks delete nothing.
func (c *Client) pruneArchive(ctx context.Context, archived []Act) {
	byTime := func(a, b Act) int { return a.At.Compare(b.At) }
	cutoff := slices.MinFunc(archived, byTime).At.Add(-actRetention)
	pages, err := c.listArchive(ctx)
	size := 0
	for _, e := range slices.Backward(pages) {
		size += len(e.Value)
		page, _, _ := readStored[actLog](e) // only the size limit deletes a malformed page
		if size <= maxArchiveBytes && (len(page.Acts) == 0 || slices.MaxFunc(page.Acts, byTime).At.After(cutoff)) {
			continue
		}
		if _, swapErr := c.store.Swap(ctx, e, nil); swapErr != nil && !errors.Is(swapErr, driver.ErrConflict) {
			err = c.mapError(swapErr)
			break
		}
	}
	if err != nil {
		c.warn(ctx, slog.LevelWarn, "cannot delete old audit entries", fmt.Errorf("delete old audit entries: %w", err))
	}
}
