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

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// page is how many rows are read at once, so that who reads slowly keeps no transaction open.
const page = 1000

func (q Query) limit() int {
	if q.Limit == 0 {
		return DefaultLimit
	}
	return q.Limit
}

// A where is conditions, in which ? stands for each argument.
type where struct {
	conditions []string
	args       []any
}

func (w *where) and(condition string, args ...any) {
	w.conditions, w.args = append(w.conditions, condition), append(w.args, args...)
}

func (w *where) clone() *where { return &where{slices.Clone(w.conditions), slices.Clone(w.args)} }

// with is a copy with one more condition.
func (w *where) with(condition string, args ...any) *where {
	c := w.clone()
	c.and(condition, args...)
	return c
}

func (w *where) String() string { return strings.Join(w.conditions, " AND ") }

// is has a column be a text. Indexes have the beginnings of texts.
func (w *where) is(column, text string) {
	w.and("substr("+column+", 1, {indexed}) = ?", raw(text[:min(len(text), indexed)]))
	if len(text) >= indexed {
		w.and(column+" = ?", raw(text))
	}
}

// begins has a column begin with a text.
func (w *where) begins(column, text string) {
	first := text[:min(len(text), indexed)]
	w.and("substr("+column+", 1, {indexed}) >= ?", raw(first))
	after := raw(first)
	for len(after) > 0 && after[len(after)-1] == 0xff {
		after = after[:len(after)-1]
	}
	if len(after) > 0 {
		after[len(after)-1]++
		w.and("substr("+column+", 1, {indexed}) < ?", after)
	}
	if len(text) > indexed {
		w.and("substr("+column+", 1, ?) = ?", len(text), raw(text))
	}
}

// named adds what a query says of the object, whose columns belong to a table.
func (w *where) named(q *Query, table string) {
	if q.Name != "" {
		w.is(table+".name", q.Name)
	}
	if q.Prefix != "" {
		w.begins(table+".name", q.Prefix)
	}
	if q.Backend != "" {
		w.and(table+".backend IN ("+sameBackends+")", raw(q.Backend))
	}
	if len(q.Kinds) > 0 {
		w.ofKind(q.Kinds, table+".kind")
	}
}

// ofKind selects kinds, of which KindLock stands for all that are not known to be others.
func (w *where) ofKind(kinds []recipes.Kind, column string) {
	var either []string
	var args []any
	for _, kind := range kinds {
		if kind != recipes.KindLock {
			either, args = append(either, column+" = ?"), append(args, raw(string(kind)))
			continue
		}
		var others []string
		for _, other := range recipes.Kinds() {
			if other.Family() != recipes.KindLock {
				others, args = append(others, "?"), append(args, raw(string(other)))
			}
		}
		either = append(either, column+" NOT IN ("+strings.Join(others, ", ")+")")
	}
	w.and("("+strings.Join(either, " OR ")+")", args...)
}

const selectActs = `SELECT a.at, a.id, b.name, a.action, a.kind, a.name, a.part, a.before, a.after, a.reason, a.program, a.host, a.pid, a.login, a.label
FROM lockctl_acts AS a JOIN lockctl_backends AS n ON n.id = a.backend JOIN lockctl_backends AS b ON b.id = COALESCE(n.same, n.id) WHERE {where} ORDER BY a.at DESC, a.id DESC LIMIT {limit}`

// Acts returns the matching audit entries, newest first. It implements [Source].
func (r *Record) Acts(ctx context.Context, q Query) iter.Seq2[Act, error] {
	var w where
	w.named(&q, "a")
	if q.User != "" {
		w.is("a.login", q.User)
	}
	if !q.Since.IsZero() {
		w.and("a.at >= ?", micros(q.Since))
	}
	return read(ctx, r, reading[Act]{selectActs, &w, "a.at, a.id", q.latest(), q.limit(), page, scanAct})
}

// latest is the first key that can't be in the time of a query any more.
func (q *Query) latest() key {
	if q.Until.IsZero() {
		return key{math.MaxInt64, 0}
	}
	return key{micros(q.Until) + 1, math.MinInt64}
}

// A reading is what a statement selects, the latest first.
type reading[T any] struct {
	statement string // with {where} and {limit}
	where     *where
	key       string // its columns
	before    key    // what is read comes before it
	limit     int    // negative for all
	page      int    // how many rows are read at once
	scan      func(*sql.Rows) (T, key, error)
}

// read does a reading page by page.
func read[T any](ctx context.Context, r *Record, all reading[T]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		from := all // each loop over the sequence begins anew
		for left := from.limit; left != 0; {
			size := from.page
			if left > 0 {
				size = min(size, left)
				left -= size
			}
			found, err := from.next(ctx, r, size)
			if err != nil {
				var none T
				yield(none, readError(err))
				return
			}
			for _, one := range found {
				if !yield(one, nil) {
					return
				}
			}
			if len(found) < size {
				return
			}
		}
	}
}

func readError(err error) error { return fmt.Errorf("read the history: %w", oneline.Error(err)) }

// next reads a page.
func (from *reading[T]) next(ctx context.Context, r *Record, size int) ([]T, error) {
	w := from.where.with("("+from.key+") < (?, ?)", from.before.time, from.before.id)
	text := strings.NewReplacer("{where}", w.String(), "{limit}", strconv.Itoa(size)).Replace(from.statement)
	var found []T
	err := r.look(ctx, text, w.args, func(rows *sql.Rows) (err error) {
		var one T
		one, from.before, err = from.scan(rows)
		found = append(found, one)
		return err
	})
	return found, err
}

// look hands on the rows that a statement finds.
func (r *Record) look(ctx context.Context, text string, args []any, scan func(*sql.Rows) error) error {
	query := r.db.QueryContext
	if r.dialect == PostgreSQL {
		tx, err := r.db.BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // there is nothing to commit
		// It goes by averages: where a few owners have most holds, it would read all to find those of another, and take its time
		// to compile for that.
		if _, err := tx.ExecContext(ctx, "SELECT set_config('enable_seqscan', 'off', true), set_config('jit', 'off', true)"); err != nil {
			return err
		}
		query = tx.QueryContext
	}
	rows, err := query(ctx, r.dialect.numbered(text), args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

// numbered is a statement in which ? stands for each parameter, as the dialect has it.
func (d Dialect) numbered(text string) string {
	text = d.sql(text)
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
		Reason: string(reason), By: by.read(), At: timeOf(k.time),
	}
	return a, k, nil
}

// A storedOwner is an owner as the database has it.
type storedOwner struct {
	program, host, user, label []byte
	pid                        int64
}

func (o *storedOwner) read() recipes.Owner {
	return recipes.Owner{Program: string(o.program), Host: string(o.host), PID: int(o.pid), User: string(o.user), Label: string(o.label)}
}
