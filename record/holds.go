package record

import (
	"context"
	"database/sql"
	"fmt"
	"iter"
	"math"

	"github.com/lockctl/lockctl/recipes"
)

// fewHolds is how many are sorted for each page. Where more belong to what was asked for, one finds the latest of them soon by
// looking at all holds, the latest first.
var fewHolds = map[Dialect]int{SQLite: 100_000, PostgreSQL: 30_000}

const (
	holdColumns = `h.since, h.id, b.name, o.kind, o.name, h.part, h.ident, w.session, w.program, w.host, w.pid, w.login, w.label,
	h.token, h.mode, COALESCE(h.permits, 0), h.granted, h.granted_gap, h.ended, h.ended_gap, h.ending, h.reason,
	x.program, x.host, COALESCE(x.pid, 0), x.login, x.label, h.breaker IS NOT NULL`
	holdTables = ` {join} lockctl_objects AS o ON o.id = h.object {join} lockctl_owners AS w ON w.id = h.owner
{join} lockctl_backends AS n ON n.id = o.backend {join} lockctl_backends AS b ON b.id = COALESCE(n.same, n.id)
LEFT JOIN lockctl_owners AS x ON x.id = h.breaker`
)

// A choice is some of the holds that a query selects. Either they are looked through by their time, or there are few, which
// are found by other tables and then sorted.
type choice struct {
	where  *where
	tables string
	before key
}

const byTime = "lockctl_holds AS h"

// choosing is a reading of columns of the holds, and of tables that are joined to those of each page.
func choosing[T any](c choice, columns, joined string, limit, page int, scan func(*sql.Rows) (T, key, error)) reading[T] {
	order := "h.since DESC, h.id DESC"
	sorted := order
	if c.tables != byTime {
		sorted = "h.since + 0 DESC, h.id DESC" // which no index has
	}
	statement := "SELECT " + columns + " FROM (SELECT h.* FROM " + c.tables + " WHERE {where} ORDER BY " + sorted + " LIMIT {limit}) AS h" + joined + " ORDER BY " + order
	return reading[T]{statement, c.where, "h.since, h.id", c.before, limit, page, scan}
}

// Holds returns the matching holds and waits, most recently requested first. It implements [Source].
func (r *Record) Holds(ctx context.Context, q Query) iter.Seq2[Hold, error] {
	return func(yield func(Hold, error) bool) {
		choices, err := r.choose(ctx, &q)
		if err != nil {
			yield(Hold{}, err)
			return
		}
		left := q.limit()
		for _, c := range choices {
			for h, err := range read(ctx, r, choosing(c, holdColumns, holdTables, left, page, scanHold)) {
				if !yield(h, err) || err != nil {
					return
				}
				if left > 0 {
					left--
				}
			}
		}
	}
}

// A filter is what a query says of the objects of holds, or of their owners.
type filter struct {
	where
	column, table string
}

// holds are tables in which those that the filter lets through are found by an index, whatever the database expects.
func (f *filter) holds(d Dialect) string {
	if d == SQLite {
		return f.table + " CROSS JOIN lockctl_holds AS h ON h." + f.column + " = " + f.id()
	}
	return f.table + " CROSS JOIN LATERAL (SELECT * FROM lockctl_holds WHERE " + f.column + " = " + f.id() + " OFFSET 0) AS h"
}

// id is the column of the table that names its rows.
func (f *filter) id() string { return f.table[len(f.table)-1:] + ".id" }

// choose returns the holds that a query selects: those of each choice, the latest first, come before those of the next.
func (r *Record) choose(ctx context.Context, q *Query) ([]choice, error) {
	objects, owners := filter{column: "object", table: "lockctl_objects AS o"}, filter{column: "owner", table: "lockctl_owners AS w"}
	objects.named(q, "o")
	if q.User != "" {
		owners.is("w.login", q.User)
	}
	var all where
	for _, f := range []struct{ by, other *filter }{{&objects, &owners}, {&owners, &objects}} {
		if len(f.by.conditions) == 0 {
			continue
		}
		few, err := r.selectsFew(ctx, f.by)
		if err != nil {
			return nil, readError(err)
		}
		if few {
			found := f.by.clone()
			if len(f.other.conditions) > 0 {
				found.and(fmt.Sprintf("+h.%s IN (SELECT id FROM %s WHERE %s)", f.other.column, f.other.table, f.other), f.other.args...)
			}
			found.since(q)
			return []choice{{found, f.by.holds(r.dialect), q.latest()}}, nil
		}
		all.and(fmt.Sprintf("(SELECT %s FROM %s WHERE %s = h.%s)", f.by, f.by.table, f.by.id(), f.by.column), f.by.args...)
	}
	return all.inTime(q), nil
}

// selectsFew reports whether a filter lets few holds through.
func (r *Record) selectsFew(ctx context.Context, f *filter) (bool, error) {
	var number int
	count := fmt.Sprintf("SELECT count(*) FROM (SELECT 1 FROM %s WHERE %s LIMIT %d) AS counted", f.holds(r.dialect), f, r.few+1)
	err := r.look(ctx, count, f.args, func(rows *sql.Rows) error { return rows.Scan(&number) })
	return number <= r.few, err
}

// inTime returns what is found by looking at all holds of a time. What has begun long before that is found by itself.
func (w *where) inTime(q *Query) []choice {
	if q.Since.IsZero() {
		return []choice{{w, byTime, q.latest()}}
	}
	begun := key{micros(q.Since) - long, math.MinInt64}
	recent, earlier := w.with("h.since >= ?", begun.time), w.with("{lasting}")
	recent.since(q)
	earlier.since(q)
	if q.latest().compare(begun) < 0 {
		begun = q.latest()
	}
	return []choice{{recent, byTime, q.latest()}, {earlier, byTime, begun}}
}

// since selects what had not ended at the beginning of the time of a query.
func (w *where) since(q *Query) {
	if !q.Since.IsZero() {
		w.and("(h.ended IS NULL OR h.since + h.ended >= ?)", micros(q.Since))
	}
}

func scanHold(rows *sql.Rows) (h Hold, k key, err error) {
	var backend, kind, name, part, ident, session, reason []byte
	var owner, by storedOwner
	var token, mode, permits int64
	var granted, grantedGap, ended, endedGap *int64
	var ending int
	var broken bool
	err = rows.Scan(&k.time, &k.id, &backend, &kind, &name, &part, &ident, &session, &owner.program, &owner.host, &owner.pid, &owner.user, &owner.label,
		&token, &mode, &permits, &granted, &grantedGap, &ended, &endedGap, &ending, &reason,
		&by.program, &by.host, &by.pid, &by.user, &by.label, &broken)
	if err != nil {
		return h, k, err
	}
	h.Backend, h.Kind, h.Name, h.Part, h.Reason = string(backend), recipes.Kind(kind), string(name), string(part), string(reason)
	h.ID, h.Session = readIdent(session, ident)
	h.Owner, h.Token = owner.read(), uint64(token)
	h.Shared, h.Permits = mode == modeShared || mode == modeVagueShared, int(permits)
	h.Since, h.Granted, h.Ended = timeOf(k.time), momentOf(granted, grantedGap, k.time), momentOf(ended, endedGap, k.time)
	h.End = endingOf(ending, h.Ended)
	if broken {
		h.By = by.read()
	}
	return h, k, nil
}
