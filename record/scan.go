package record

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync"

	"github.com/lockctl/lockctl/recipes"
)

const (
	// scanBlocks is how many blocks a scan reads at once, and scanRows how many rows. They limit the work that is wasted
	// if the scan stops early.
	scanBlocks = 64
	scanRows   = 5000
)

var errScanStopped = errors.New("the scan was stopped")

// A holdScan visits individual holds. The summaries of blocks cannot serve it, because they have neither the waits of
// each object nor the times of the durations.
type holdScan struct {
	filter *scanFilter
	visit  func(*interval) bool // returns false to stop the scan
}

// scanHolds visits the holds that match both a query and a filter, in no particular order, until visit returns false.
func (r *Record) scanHolds(ctx context.Context, q *Query, filter *scanFilter, visit func(*interval) bool) error {
	scan := holdScan{filter, visit}
	rest, err := r.readRollups(ctx, q, filter.owners != nil, func(rollups rollupQuery, segments []segment) error {
		return scan.rollups(ctx, rollups, segments)
	})
	if err != nil && !errors.Is(err, errScanStopped) {
		return readError(err)
	}
	for i := 0; err == nil && i < len(rest); i++ {
		err = scan.span(ctx, r, q, rest[i])
	}
	if errors.Is(err, errScanStopped) {
		return nil
	}
	return err
}

// rollups visits the holds of segments. It reads the rows of those that have changed.
func (scan holdScan) rollups(ctx context.Context, q rollupQuery, segments []segment) error {
	changed := &timeSet{times: map[int64]bool{}}
	for _, s := range changedSpans(segments) {
		var holds []interval
		if err := q.readChanges(ctx, s, changed, func(h *interval) { holds = append(holds, *h) }); err != nil {
			return err
		}
		if err := scan.rows(ctx, q.db, holds); err != nil {
			return err
		}
	}
	covered, partial, err := q.selectBlocks(ctx, segments)
	if err != nil {
		return err
	}
	blocks := append(covered, partial...)
	slices.Sort(blocks)
	slices.Reverse(blocks) // a search for an earlier hold usually succeeds in the newest blocks
	return readAhead(ctx, q.db, blocks, func(details []byte) error { return scan.details(details, q.matcher, changed) })
}

// readAhead calls decode with the details of each block. It reads the next batch of blocks meanwhile, which takes about
// as long as decoding one.
func readAhead(ctx context.Context, db reader, blocks []int64, decode func(details []byte) error) error {
	var current, next encoder // each block is a length-prefixed string; the buffers are reused
	for ; len(blocks) > 0 || len(current) > 0; current, next = next, current[:0] {
		var reading sync.WaitGroup
		var readErr, err error
		if ids := blocks[:min(len(blocks), scanBlocks)]; len(ids) > 0 {
			blocks = blocks[len(ids):]
			reading.Go(func() {
				var details sql.RawBytes
				readErr = db.each(ctx, "SELECT details FROM lockctl_rollups WHERE id {ids}", idList(ids), func(rows *sql.Rows) error {
					err := rows.Scan(&details)
					next.bytes(details)
					return err
				})
			})
		}
		for batch := (decoder{data: current}); err == nil && batch.more(); {
			err = decode(batch.bytes())
		}
		reading.Wait()
		if err := cmp.Or(err, readErr); err != nil {
			return err
		}
	}
	return nil
}

// details visits the holds of a block, except those whose since is in changed.
func (scan holdScan) details(details []byte, m *matcher, changed *timeSet) error {
	f := scan.filter
	var previous *group
	return eachRun(details, f.group, f.owners != nil, func(r *run) error {
		if !selects(f.objects, r.hold.object) || !m.name(r.name) || f.match != nil && !f.evaluate(r.hold.object, *r.group, r.name) {
			return nil
		}
		if r.group != previous {
			previous, r.hold.standby = r.group, !isContendable(recipes.Kind(r.group.kind))
		}
		for r.next() {
			if selects(f.owners, r.hold.owner) && m.interval(&r.hold) && !changed.has(r.hold.since) && !scan.visit(&r.hold) {
				return errScanStopped
			}
		}
		return nil
	})
}

// span visits the holds of a span that has no rollups.
func (scan holdScan) span(ctx context.Context, r *Record, q *Query, s span) error {
	plans, err := r.planQuery(ctx, q, s)
	if err != nil {
		return err
	}
	for _, p := range plans {
		c := newCursor(p, intervalColumns, "", -1, scanRows, scanInterval)
		for more := true; more; {
			holds, err := c.next(ctx, r, scanRows)
			if err == nil && len(holds) > 0 {
				err = r.snapshot(ctx, func(db reader) error { return scan.rows(ctx, db, holds) })
			}
			if err != nil {
				return readError(err)
			}
			more = len(holds) == scanRows
		}
	}
	return nil
}

// rows visits those of the holds that the filter selects. It looks up the objects that the filter has not evaluated.
func (scan holdScan) rows(ctx context.Context, db reader, holds []interval) error {
	var unknown []int64
	for i := range holds {
		if scan.filter.results.get(holds[i].object) == 0 {
			unknown = append(unknown, holds[i].object)
		}
	}
	slices.Sort(unknown)
	if len(unknown) > 0 {
		err := eachObject(ctx, db, "id {ids}", idList(slices.Compact(unknown)), func(id int64, g group, name []byte) { scan.filter.evaluate(id, g, name) })
		if err != nil {
			return err
		}
	}
	for i := range holds {
		h, f := &holds[i], scan.filter
		result := f.results.get(h.object)
		h.standby = result == includedStandby
		if result > 0 && selects(f.objects, h.object) && selects(f.owners, h.owner) && !scan.visit(h) {
			return errScanStopped
		}
	}
	return nil
}
