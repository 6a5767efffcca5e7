package txstore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// summaryItems is the number of ready items, and of delayed items, in a summary. Operators act on claimed items and dead
// letters, so a summary has up to dispatch.MaxPage of those.
const summaryItems = 200

var _ dispatch.Inspector = (*Store)(nil)

// TallyItems implements dispatch.Inspector.
func (s *Store) TallyItems(ctx context.Context, name string, prefix bool) (tallies []dispatch.Tally, err error) {
	err = s.resendLarge(ctx, func(ctx context.Context) (err error) {
		tallies, err = s.ops.TallyItems(ctx, name, prefix, time.Now())
		return err
	})
	return tallies, err
}

// PageItems implements dispatch.Inspector.
func (s *Store) PageItems(ctx context.Context, request dispatch.Page) (_ []driver.Entry, cursor string, err error) {
	var rows []Row
	err = s.resendLarge(ctx, func(ctx context.Context) (err error) {
		rows, cursor, err = s.ops.PageItems(ctx, Page(request))
		return err
	})
	return entriesOf(rows), cursor, err
}

// ListSummarized implements dispatch.Inspector.
func (s *Store) ListSummarized(ctx context.Context, scope driver.Scope, limit int) ([]driver.Entry, error) {
	summaries, err := s.summarizeLarge(ctx, scope, limit)
	if err != nil {
		return nil, err
	}
	var large []string
	var entries []driver.Entry
	for _, summary := range summaries {
		large, entries = append(large, summary.Queue), append(entries, summaryEntry(summary))
	}
	snapshot, _, err := s.readLive(ctx, scope, large...)
	if err != nil {
		return nil, err
	}
	return append(entriesOf(snapshot.Rows), entries...), nil
}

func summaryEntry(summary *dispatch.Summary) driver.Entry {
	return driver.Entry{Queue: ItemRegister(summary.Queue, ""), Handle: summary}
}

// largeQueues returns the queues in scope that have more than limit items, or none if the backend cannot count them.
func (s *Store) largeQueues(ctx context.Context, scope driver.Scope, limit int) ([]dispatch.Tally, error) {
	if !scope.Prefix || scope.Space != "" && scope.Space != driver.SpaceItem {
		return nil, nil
	}
	name, exact := strings.CutSuffix(scope.Name, driver.PartSeparator)
	tallies, err := s.TallyItems(ctx, name, !exact)
	if errors.Is(err, dispatch.ErrUnsupported) || errors.Is(err, driver.ErrDenied) { // permissions may predate the operation
		return nil, nil
	}
	return slices.DeleteFunc(tallies, func(t dispatch.Tally) bool { return t.Total() <= limit }), err
}

// summarizeLarge returns a summary for each result of largeQueues.
func (s *Store) summarizeLarge(ctx context.Context, scope driver.Scope, limit int) (summaries []*dispatch.Summary, _ error) {
	now := time.Now()
	tallies, err := s.largeQueues(ctx, scope, limit)
	if err != nil {
		return nil, err
	}
	for _, tally := range tallies {
		switch summary, err := s.summarize(ctx, tally, now, limit); {
		case err == nil:
			summaries = append(summaries, summary)
		case !errors.Is(err, dispatch.ErrUnsupported):
			return nil, err
		}
	}
	return summaries, nil
}

// summarize reads the first items of a queue, at most limit in each state.
func (s *Store) summarize(ctx context.Context, tally dispatch.Tally, now time.Time, limit int) (*dispatch.Summary, error) {
	items := map[dispatch.State][]driver.Entry{}
	for _, page := range []dispatch.Page{
		{State: dispatch.Dead, Limit: min(tally.Dead, dispatch.MaxPage)},
		{State: dispatch.Delayed, Limit: min(tally.Delayed, summaryItems)},
		{State: dispatch.Ready, Limit: min(tally.Ready, summaryItems)},
		{State: dispatch.Claimed, Limit: dispatch.MaxPage}, // last, because claims change fastest
	} {
		page.Queue, page.Now, page.Headers, page.Limit = tally.Queue, now, true, min(page.Limit, limit)
		for more := page.Limit > 0; more; more = page.Limit > 0 && page.Cursor != "" {
			entries, cursor, err := s.PageItems(ctx, page)
			if err != nil {
				return nil, err
			}
			items[page.State] = append(items[page.State], entries...)
			page.Cursor, page.Limit = cursor, page.Limit-len(entries)
		}
	}
	key := ItemRegister(tally.Queue, tally.Oldest)
	if tally.Oldest != "" && !slices.ContainsFunc(items[dispatch.Ready], func(e driver.Entry) bool { return e.Queue == key }) {
		oldest, err := s.get(ctx, key)
		if err != nil {
			return nil, err
		}
		if oldest.ID != "" {
			oldest.Value = dispatch.WithoutValue(oldest.Value)
			items[dispatch.Ready] = append(items[dispatch.Ready], oldest)
		}
	}
	return &dispatch.Summary{Tally: tally, At: now, Items: items}, nil
}
