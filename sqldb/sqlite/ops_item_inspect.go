package sqlite

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// claimedItems selects the items of ofClaims that are not dead.
const claimedItems = "{table}_entries WHERE " + isItem + " AND name IN (SELECT name FROM {table}_entries WHERE " + ofClaims + ") AND {wait} < '" + waitDead + "'"

// TallyItems implements txstore.ItemOps.
func (o *ops) TallyItems(ctx context.Context, name string, prefix bool, now time.Time) ([]dispatch.Tally, error) {
	if !prefix {
		name += driver.PartSeparator
	}
	return readItems(ctx, o, access{}, func(op *operation) (tallies []dispatch.Tally) {
		var first string
		for args := rangeArgs(driver.Scope{Name: name, Prefix: true}); op.get(
			"SELECT name FROM {table}_entries WHERE space = 'item' AND "+inRange+" ORDER BY name LIMIT 1", args, &first); {
			t := op.tally(txstore.Topic(first), dueText(now))
			args[0] = endOf(t.Queue)
			if t.Pending()+t.Dead > 0 {
				tallies = append(tallies, t)
			}
		}
		return tallies
	})
}

func (op *operation) tally(queue, now string) dispatch.Tally {
	t, prefix, claimedEarly := dispatch.Tally{Queue: queue}, prefixOf(queue), 0
	op.get(`SELECT (SELECT count(*) FROM {items} AND {wait} <= ?2), (SELECT count(*) FROM {items} AND {wait} > ?2 AND {wait} < ?3),
	(SELECT count(*) FROM {items} AND {wait} = ?3)`, []any{prefix, now, waitDead}, &t.Ready, &t.Delayed, &t.Dead)
	op.get("SELECT count(*), count(*) FILTER (WHERE {wait} > ?3) FROM "+claimedItems, []any{prefix, endOf(queue), now}, &t.Claimed, &claimedEarly)
	t.Ready, t.Delayed = t.Ready-(t.Claimed-claimedEarly), t.Delayed-claimedEarly
	op.get("SELECT name FROM (SELECT name, {position} AS p FROM {items} AND {wait} <= ?2 ORDER BY p LIMIT ?3) e WHERE {unclaimed} ORDER BY p",
		[]any{prefix, now, t.Claimed + 1}, &t.Oldest)
	t.Oldest = strings.TrimPrefix(t.Oldest, string(prefix))
	return t
}

// An itemCursor is the index key of the last item of a page.
type itemCursor struct {
	wait           string
	rank, position int64
	name           string
}

const cursorFormat = "%q %d %d %q"

// PageItems implements txstore.ItemOps.
func (o *ops) PageItems(ctx context.Context, request txstore.Page) (rows []txstore.Row, cursor string, err error) {
	after, lastWait := itemCursor{rank: math.MinInt64, position: math.MinInt64}, dueText(request.Now)
	switch request.State {
	case dispatch.Delayed:
		after.wait, lastWait = lastWait+" ", ":" // just after now, and just after all times
	case dispatch.Dead:
		after.wait, lastWait = waitDead, waitDead
	case dispatch.Claimed, dispatch.Ready:
	}
	if request.Cursor != "" {
		if _, err := fmt.Sscanf(request.Cursor, cursorFormat, &after.wait, &after.rank, &after.position, &after.name); err != nil {
			return nil, "", txstore.ErrCursorExpired
		}
	}
	var last itemCursor
	rows, err = readItems(ctx, o, access{}, func(op *operation) (rows []txstore.Row) {
		var s rowScanner
		read := func(from string, args ...any) {
			if len(rows) == request.Limit {
				return
			}
			op.each("SELECT "+rowColumns+", {wait}, {rank}, {position} FROM "+from, args, s.dest(&last.wait, &last.rank, &last.position), func() bool {
				if request.Headers {
					s.Value = dispatch.WithoutValue(s.Value)
				}
				rows, last.name = append(rows, s.row()), s.Queue.Name
				return len(rows) < request.Limit
			})
		}
		prefix := prefixOf(request.Queue)
		if request.State == dispatch.Claimed {
			read(claimedItems+" ORDER BY name", []byte(max(string(prefix), after.name)), endOf(request.Queue))
			return rows
		}
		// SQLite cannot seek a row value in an index on expressions, so each column has its own query.
		const items = "{items} AND (?2 = '" + waitDead + "' OR {unclaimed}) AND "
		read(items+"{wait} = ?2 AND {rank} = ?3 AND {position} >= ?4 AND ({position} > ?4 OR name > ?5) ORDER BY {position}, name",
			prefix, after.wait, after.rank, after.position, []byte(after.name))
		read(items+"{wait} = ?2 AND {rank} > ?3 ORDER BY {rank}, {position}, name", prefix, after.wait, after.rank)
		read(items+"{wait} > ?2 AND {wait} <= ?3 ORDER BY {wait}, {rank}, {position}, name", prefix, after.wait, lastWait)
		return rows
	})
	if len(rows) == request.Limit {
		cursor = fmt.Sprintf(cursorFormat, last.wait, last.rank, last.position, last.name)
	}
	return rows, cursor, err
}
