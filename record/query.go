package record

import (
	"context"
	"database/sql"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/internal/database/pooler"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// pageSize is how many rows are read at once. Paging keeps a slow consumer from holding a transaction open.
const pageSize = 1000

func (q Query) limit() int {
	if q.Limit == 0 {
		return DefaultLimit
	}
	return q.Limit
}

// A where builds a WHERE clause. Its conditions use ? as the placeholder.
type where struct {
	conditions []string
	args       []any
}

func (w *where) and(condition string, args ...any) {
	w.conditions, w.args = append(w.conditions, condition), append(w.args, args...)
}

func (w *where) clone() *where { return &where{slices.Clone(w.conditions), slices.Clone(w.args)} }

// with returns a copy of w with one more condition.
func (w *where) with(condition string, args ...any) *where {
	c := w.clone()
	c.and(condition, args...)
	return c
}

func (w *where) String() string { return strings.Join(w.conditions, " AND ") }

// equals requires that a column equals text. It compares the prefix separately, because only prefixes are indexed.
func (w *where) equals(column, text string) {
	w.and("substr("+column+", 1, {indexed}) = ?", blob(text[:min(len(text), indexedPrefix)]))
	if len(text) >= indexedPrefix {
		w.and(column+" = ?", blob(text))
	}
}

// hasPrefix requires that a column starts with text.
func (w *where) hasPrefix(column, text string) {
	first := text[:min(len(text), indexedPrefix)]
	w.and("substr("+column+", 1, {indexed}) >= ?", blob(first))
	after := blob(first)
	for len(after) > 0 && after[len(after)-1] == 0xff {
		after = after[:len(after)-1]
	}
	if len(after) > 0 {
		after[len(after)-1]++
		w.and("substr("+column+", 1, {indexed}) < ?", after)
	}
	if len(text) > indexedPrefix {
		w.and("substr("+column+", 1, ?) = ?", len(text), blob(text))
	}
}

// matchObject adds the query's conditions on the object, whose columns are in the given table.
func (w *where) matchObject(q *Query, table string) {
	if q.Name != "" {
		w.equals(table+".name", q.Name)
	}
	if q.Prefix != "" {
		w.hasPrefix(table+".name", q.Prefix)
	}
	if q.Backend != "" {
		w.and(table+".backend IN ("+backendAliases+")", blob(q.Backend))
	}
	if len(q.Kinds) > 0 {
		w.matchKinds(q.Kinds, table+".kind")
	}
}

// matchKinds requires one of the kinds. KindLock matches every kind that is not known to belong to another family.
func (w *where) matchKinds(kinds []recipes.Kind, column string) {
	var either []string
	var args []any
	for _, kind := range kinds {
		if kind != recipes.KindLock {
			either, args = append(either, column+" = ?"), append(args, blob(string(kind)))
			continue
		}
		var others []string
		for _, other := range notLocks() {
			others, args = append(others, "?"), append(args, blob(string(other)))
		}
		either = append(either, column+" NOT IN ("+strings.Join(others, ", ")+")")
	}
	w.and("("+strings.Join(either, " OR ")+")", args...)
}

// notLocks returns the kinds that belong to another family than KindLock.
func notLocks() []recipes.Kind {
	return slices.DeleteFunc(slices.Clone(recipes.Kinds()), func(kind recipes.Kind) bool { return kind.Family() == recipes.KindLock })
}

const selectActs = `SELECT a.at, a.id, b.name, a.action, a.kind, a.name, a.part, a.before, a.after, a.reason, a.program, a.host, a.pid, a.login, a.label
FROM lockctl_acts AS a JOIN lockctl_backends AS n ON n.id = a.backend JOIN lockctl_backends AS b ON b.id = COALESCE(n.same, n.id) WHERE {where} ORDER BY a.at DESC, a.id DESC LIMIT {limit}`

// Acts returns the matching audit entries, newest first. It implements [Source].
func (r *Record) Acts(ctx context.Context, q Query) iter.Seq2[Act, error] {
	var w where
	w.matchObject(&q, "a")
	if q.User != "" {
		w.equals("a.login", q.User)
	}
	if len(q.Actions) > 0 {
		var args []any
		for _, action := range q.Actions {
			args = append(args, blob(string(action)))
		}
		w.and("a.action IN (?"+strings.Repeat(", ?", len(args)-1)+")", args...)
	}
	if !q.Since.IsZero() {
		w.and("a.at >= ?", micros(q.Since))
	}
	return readAll(ctx, r, cursor[Act]{selectActs, &w, "a.at, a.id", q.upperBound(), q.limit(), pageSize, scanAct})
}

// upperBound returns the exclusive upper bound of the keys in the query's time range.
func (q *Query) upperBound() key {
	if q.Until.IsZero() {
		return key{math.MaxInt64, 0}
	}
	return key{micros(q.Until) + 1, math.MinInt64}
}

// A cursor pages through a statement's results, newest first.
type cursor[T any] struct {
	statement string // contains {where} and {limit}
	where     *where
	key       string // the key columns
	before    key    // exclusive upper bound of the next page
	limit     int    // negative for no limit
	pageSize  int    // rows per page
	scan      func(*sql.Rows) (T, key, error)
}

// readAll returns an iterator over all pages of a cursor.
func readAll[T any](ctx context.Context, r *Record, start cursor[T]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		c := start // copy the cursor, so that the iterator can be reused
		for left := c.limit; left != 0; {
			size := c.pageSize
			if left > 0 {
				size = min(size, left)
				left -= size
			}
			found, err := c.next(ctx, r, size)
			if err != nil {
				var none T
				yield(none, readError(err))
				return
			}
			for _, row := range found {
				if !yield(row, nil) {
					return
				}
			}
			if len(found) < size {
				return
			}
		}
	}
}

func readError(err error) error {
	return fmt.Errorf("read the history: %w", pooler.Explain(oneline.Error(err)))
}

// next reads a page.
func (c *cursor[T]) next(ctx context.Context, r *Record, size int) ([]T, error) {
	w := c.where.with("("+c.key+") < (?, ?)", c.before.time, c.before.id)
	text := strings.NewReplacer("{where}", w.String(), "{limit}", strconv.Itoa(size)).Replace(c.statement)
	var found []T
	err := r.queryRows(ctx, text, w.args, func(rows *sql.Rows) (err error) {
		var row T
		row, c.before, err = c.scan(rows)
		found = append(found, row)
		return err
	})
	return found, err
}

// queryRows runs a read-only query and calls scan for each row.
func (r *Record) queryRows(ctx context.Context, text string, args []any, scan func(*sql.Rows) error) error {
	if r.dialect == SQLite { // a single statement needs no transaction
		return reader{r.db, r.dialect}.each(ctx, text, args, scan)
	}
	return r.snapshot(ctx, func(db reader) error { return db.each(ctx, text, args, scan) })
}

// rebind expands a statement and converts its ? placeholders to the dialect's syntax.
func (d Dialect) rebind(text string) string {
	text = d.expand(text)
	if d == SQLite {
		return text
	}
	parts := strings.Split(text, "?")
	var b strings.Builder
	for i, part := range parts {
		if i > 0 {
			b.WriteString("$" + strconv.Itoa(i))
		}
		b.WriteString(part)
	}
	return b.String()
}

func scanAct(rows *sql.Rows) (a Act, k key, err error) {
	var backend, do, kind, name, part, before, after, reason []byte
	var by storedOwner
	err = rows.Scan(&k.time, &k.id, &backend, &do, &kind, &name, &part, &before, &after, &reason, &by.program, &by.host, &by.pid, &by.user, &by.label)
	if err != nil {
		return a, k, err
	}
	a.Backend = string(backend)
	a.Act = recipes.Act{
		Do: recipes.Action(do), Kind: recipes.Kind(kind), Name: string(name), Part: string(part), Before: string(before), After: string(after),
		Reason: string(reason), By: by.decode(), At: timeOf(k.time),
	}
	return a, k, nil
}

// A storedOwner holds the columns of an owner.
type storedOwner struct {
	program, host, user, label []byte
	link                       []byte // not stored for audit entries
	pid                        int64
}

func (o *storedOwner) decode() recipes.Owner {
	return recipes.Owner{Program: string(o.program), Host: string(o.host), PID: int(o.pid), User: string(o.user), Label: string(o.label), Link: string(o.link)}
}
