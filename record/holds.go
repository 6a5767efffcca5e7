package record

import (
	"context"
	"database/sql"
	"fmt"
	"iter"
	"math"

	"github.com/lockctl/lockctl/recipes"
)

// sortLimits is the maximum number of holds that a query sorts for each page. If more holds match, scanning all holds
// from the newest finds a page of matches faster.
var sortLimits = map[Dialect]int{SQLite: 100_000, PostgreSQL: 30_000}

const (
	holdColumns = `h.since, h.id, b.name, o.kind, o.name, h.part, h.ident, w.session, w.program, w.host, w.pid, w.login, w.label,
	h.token, h.mode, COALESCE(h.permits, 0), h.granted, h.granted_gap, h.ended, h.ended_gap, h.ending, h.reason,
	x.program, x.host, COALESCE(x.pid, 0), x.login, x.label, h.breaker IS NOT NULL`
	holdTables = ` {join} lockctl_objects AS o ON o.id = h.object {join} lockctl_owners AS w ON w.id = h.owner
{join} lockctl_backends AS n ON n.id = o.backend {join} lockctl_backends AS b ON b.id = COALESCE(n.same, n.id)
LEFT JOIN lockctl_owners AS x ON x.id = h.breaker`
)

// A plan selects some of the holds that match a query. It either scans the holds by time or, if there are few, finds
// them through another table and sorts them.
type plan struct {
	where  *where
	tables string
	before key
}

const byTime = "lockctl_holds AS h"

// newCursor returns a cursor over the given columns of a plan's holds. The tables in joined are joined to each page.
func newCursor[T any](p plan, columns, joined string, limit, size int, scan func(*sql.Rows) (T, key, error)) cursor[T] {
	order := "h.since DESC, h.id DESC"
	sorted := order
	if p.tables != byTime {
		sorted = "h.since + 0 DESC, h.id DESC" // + 0 keeps the planner from scanning the primary key
	}
	statement := "SELECT " + columns + " FROM (SELECT h.* FROM " + p.tables + " WHERE {where} ORDER BY " + sorted + " LIMIT {limit}) AS h" + joined + " ORDER BY " + order
	return cursor[T]{statement, p.where, "h.since, h.id", p.before, limit, size, scan}
}

// Holds returns the matching holds and waits, most recently requested first. It implements [Source].
func (r *Record) Holds(ctx context.Context, q Query) iter.Seq2[Hold, error] {
	return func(yield func(Hold, error) bool) {
		plans, err := r.planQuery(ctx, &q, allTime)
		if err != nil {
			yield(Hold{}, err)
			return
		}
		left := q.limit()
		for _, p := range plans {
			if q.Part != "" {
				p.where = p.where.with("h.part = ?", blob(q.Part))
			}
			for h, err := range readAll(ctx, r, newCursor(p, holdColumns+r.linkColumns(), holdTables, left, pageSize, scanHold)) {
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

// A filter holds a query's conditions on either the objects table or the owners table.
type filter struct {
	where
	column, table string
}

// joinHolds returns a FROM clause that forces the planner to find the filter's holds through the index on f.column.
func (f *filter) joinHolds(d Dialect) string {
	if d == SQLite {
		return f.table + " CROSS JOIN lockctl_holds AS h ON h." + f.column + " = " + f.id()
	}
	return f.table + " CROSS JOIN LATERAL (SELECT * FROM lockctl_holds WHERE " + f.column + " = " + f.id() + " OFFSET 0) AS h"
}

// id returns the ID column of the filter's table, qualified with the table's one-letter alias.
func (f *filter) id() string { return f.table[len(f.table)-1:] + ".id" }

// filters returns the query's conditions on objects and owners.
func (q *Query) filters() (objects, owners *filter) {
	objects, owners = &filter{column: "object", table: "lockctl_objects AS o"}, &filter{column: "owner", table: "lockctl_owners AS w"}
	objects.matchObject(q, "o")
	if q.User != "" {
		owners.equals("w.login", q.User)
	}
	return objects, owners
}

// matchAll returns conditions that look up the object and the owner of each hold.
func matchAll(filters ...*filter) *where {
	var all where
	for _, f := range filters {
		if len(f.conditions) > 0 {
			all.and(fmt.Sprintf("(SELECT %s FROM %s WHERE %s = h.%s)", f, f.table, f.id(), f.column), f.args...)
		}
	}
	return &all
}

// planQuery returns the plans for the part of a query within a span. Concatenating their results yields the matching
// holds, newest first.
func (r *Record) planQuery(ctx context.Context, q *Query, s span) ([]plan, error) {
	s.stop = min(s.stop, q.upperBound().time)
	if s.start >= s.stop {
		return nil, nil
	}
	objects, owners := q.filters()
	scan := matchAll(objects, owners).scanPlans(q, s)
	if len(objects.conditions)+len(owners.conditions) == 0 {
		return scan, nil
	}
	// Between rollups there are usually few holds, and scanning them is faster than evaluating the filters' indexes.
	if s.start != allTime.start || s.stop < q.upperBound().time {
		if few, err := r.isSmall(ctx, "lockctl_holds WHERE since >= ? AND since < ?", s.start, s.stop); err != nil || few {
			return scan, err
		}
	}
	for _, f := range []struct{ by, other *filter }{{objects, owners}, {owners, objects}} {
		if len(f.by.conditions) == 0 {
			continue
		}
		selective, err := r.isSmall(ctx, f.by.joinHolds(r.dialect)+" WHERE "+f.by.String(), f.by.args...)
		if err != nil {
			return nil, err
		}
		if selective {
			found := f.by.with("h.since + 0 >= ?", s.start)
			if len(f.other.conditions) > 0 {
				found.and(fmt.Sprintf("+h.%s IN (SELECT id FROM %s WHERE %s)", f.other.column, f.other.table, f.other), f.other.args...)
			}
			found.notEndedBefore(q)
			return []plan{{found, f.by.joinHolds(r.dialect), key{s.stop, math.MinInt64}}}, nil
		}
	}
	return scan, nil
}

// isSmall reports whether a FROM clause selects few enough holds to sort them.
func (r *Record) isSmall(ctx context.Context, from string, args ...any) (bool, error) {
	var number int
	count := fmt.Sprintf("SELECT count(*) FROM (SELECT 1 FROM %s LIMIT %d) AS counted", from, r.sortLimit+1)
	if err := r.queryRows(ctx, count, args, func(rows *sql.Rows) error { return rows.Scan(&number) }); err != nil {
		return false, readError(err)
	}
	return number <= r.sortLimit, nil
}

// scanPlans returns the plans that scan the query's time range within a span. A second plan uses the index of long holds
// to find those that started well before the range.
func (w *where) scanPlans(q *Query, s span) (plans []plan) {
	boundary := s.start
	if !q.Since.IsZero() {
		boundary = min(max(micros(q.Since)-longHoldMicros, s.start), s.stop)
	}
	scan := func(w *where, s span) {
		if s.start < s.stop {
			w = w.with("h.since >= ?", s.start)
			w.notEndedBefore(q)
			plans = append(plans, plan{w, byTime, key{s.stop, math.MinInt64}})
		}
	}
	scan(w, span{boundary, s.stop})
	scan(w.with("{lasting}"), span{s.start, boundary})
	return plans
}

// notEndedBefore excludes the holds that ended before q.Since.
func (w *where) notEndedBefore(q *Query) {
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
		&by.program, &by.host, &by.pid, &by.user, &by.label, &broken, &owner.link, &by.link)
	if err != nil {
		return h, k, err
	}
	h.Backend, h.Kind, h.Name, h.Part, h.Reason = string(backend), recipes.Kind(kind), string(name), string(part), string(reason)
	h.ID, h.Session = decodeIdent(session, ident)
	h.Owner, h.Token = owner.decode(), uint64(token)
	h.Shared, h.Permits = mode == modeShared || mode == modeGenericShared, int(permits)
	h.Since, h.Granted, h.Ended = timeOf(k.time), decodeMoment(granted, grantedGap, k.time), decodeMoment(ended, endedGap, k.time)
	h.End = decodeEnding(ending, h.Ended)
	if broken {
		h.By = by.decode()
	}
	return h, k, nil
}
