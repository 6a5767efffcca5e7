package record

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// measurePageSize is how many holds one statement reads. Short statements do not hold up checkpoints or vacuuming.
const measurePageSize = 5000

// holdEnd is the time by which the size limit orders holds. It never precedes the start, even if the owner's clock was
// ahead.
const holdEnd = "since + {greatest}(COALESCE(ended, 0), 0)"

// A usage is the live data that fits into the size limit.
type usage struct {
	permanent int64 // bytes that the limit cannot delete: empty tables, audit entries, backends and open holds
	fit
}

// measure adds up the live data and finds the ended holds that fit. An object or owner is attributed to its newest
// hold. Dead space and unreferenced rows do not count, because deleting holds cannot reduce them.
func (r *Record) measure(ctx context.Context) (u usage, err error) {
	others := fmt.Sprintf("SELECT %d + %s + %s", emptyBytes[r.dialect], actsTable.totalBytes(r.dialect), backendsTable.totalBytes(r.dialect))
	if err := r.queryRow(ctx, others, nil, &u.permanent); err != nil {
		return u, err
	}
	m := meter{record: r, objects: newReferences(objectsTable), owners: newReferences(r.measuredOwners())}
	err = withDBTimeout(ctx, func(ctx context.Context) (err error) {
		m.rollupBytes, err = r.rollupBytesPerHold(ctx)
		return err
	})
	if err != nil {
		return u, err
	}
	err = m.walk(ctx, "{lasting} AND ended IS NULL", func(page []measuredHold) {
		for _, h := range page {
			u.permanent += h.bytes
		}
	})
	if err != nil {
		return u, err
	}
	// Ended holds always get half of the limit, so that permanent data cannot displace them all.
	ended := ranking{budget: max(r.options.Size-u.permanent, r.options.Size/2)}
	err = m.walk(ctx, "ended IS NOT NULL", ended.add)
	ended.cut()
	u.fit = ended.fit
	return u, err
}

// A meter attributes the live bytes to holds.
type meter struct {
	record          *Record
	objects, owners *references
	rollupBytes     int64 // per hold
}

type measuredHold struct {
	key
	end                  int64
	bytes, object, owner int64
	breaker              sql.NullInt64
}

// endKey orders holds by their end.
func (h *measuredHold) endKey() key { return key{h.end, h.id} }

// walk calls yield for each page of the holds that match a condition, latest start first. A hold's bytes include those
// of its object and owners, unless they were attributed to a hold that walk has already visited.
func (m *meter) walk(ctx context.Context, condition string, yield func(page []measuredHold)) error {
	for before := (key{math.MaxInt64, math.MaxInt64}); ; {
		holds, err := m.readPage(ctx, condition, before)
		if err != nil {
			return err
		}
		for i := range holds {
			h := &holds[i]
			h.bytes += m.objects.take(h.object) + m.owners.take(h.owner)
			if h.breaker.Valid {
				h.bytes += m.owners.take(h.breaker.Int64)
			}
			before = h.key
		}
		yield(holds)
		if len(holds) < measurePageSize {
			return nil
		}
	}
}

// readPage reads a page of holds and the sizes of the rows that they refer to.
func (m *meter) readPage(ctx context.Context, condition string, before key) (holds []measuredHold, err error) {
	r := m.record
	statement := fmt.Sprintf("SELECT since, id, %s, %s, object, owner, breaker FROM lockctl_holds AS t WHERE %s AND (since, id) < ($1, $2) "+
		"ORDER BY since DESC, id DESC LIMIT %d", holdEnd, holdsTable.rowBytes(r.dialect), condition, measurePageSize)
	var h measuredHold
	err = r.eachRow(ctx, statement, []any{before.time, before.id}, []any{&h.time, &h.id, &h.end, &h.bytes, &h.object, &h.owner, &h.breaker}, func() {
		h.bytes = withOverflow(r.dialect, h.bytes) + m.rollupBytes
		holds = append(holds, h)
		m.objects.add(h.object)
		m.owners.add(h.owner)
		if h.breaker.Valid {
			m.owners.add(h.breaker.Int64)
		}
	})
	if err == nil {
		err = m.objects.load(ctx, r)
	}
	if err == nil {
		err = m.owners.load(ctx, r)
	}
	return holds, err
}

// withOverflow returns the space that a hold takes. Both databases move most of a large row to separate pages.
func withOverflow(d Dialect, bytes int64) int64 {
	const maxInline, inline, page = 1000, 500, 4096 // of SQLite
	const toastThreshold = 2000
	switch {
	case d == SQLite && bytes > maxInline:
		return max(bytes, inline+(bytes-maxInline+page-1)/page*page)
	case d == PostgreSQL && bytes > toastThreshold:
		return bytes * 5 / 4
	}
	return bytes
}

// references counts each row of a table once.
type references struct {
	table    table
	seen     map[int64]uint64 // a bit set of IDs, 64 per entry
	unloaded []string         // the IDs that are seen but whose size is not loaded yet
	sizes    map[int64]int64  // the sizes that are loaded but not counted yet, by ID
}

func newReferences(t table) *references {
	return &references{table: t, seen: map[int64]uint64{}, sizes: map[int64]int64{}}
}

func (s *references) add(id int64) {
	if bit := uint64(1) << (id & 63); s.seen[id>>6]&bit == 0 {
		s.seen[id>>6] |= bit
		s.unloaded = append(s.unloaded, strconv.FormatInt(id, 10))
	}
}

func (s *references) load(ctx context.Context, r *Record) error {
	if len(s.unloaded) == 0 {
		return nil
	}
	list := strings.Join(s.unloaded, ",")
	s.unloaded = nil
	condition, args := "id IN ("+list+")", []any(nil)
	if r.dialect == PostgreSQL { // its drivers cache every distinct statement
		condition, args = "id = ANY (CAST(string_to_array($1, ',') AS bigint[]))", []any{list}
	}
	var id, bytes int64
	statement := "SELECT id, " + s.table.rowBytes(r.dialect) + " FROM " + s.table.name + " AS t WHERE " + condition
	return r.eachRow(ctx, statement, args, []any{&id, &bytes}, func() { s.sizes[id] = bytes })
}

// take returns the size of a row the first time, and 0 afterward.
func (s *references) take(id int64) int64 {
	bytes := s.sizes[id]
	delete(s.sizes, id)
	return bytes
}

// A table describes how much space the rows of a table take, including their index entries.
type table struct {
	name    string
	fixed   map[Dialect]int // bytes per row, without the columns in texts
	texts   []string        // the columns of variable length
	indexed string          // the column in texts whose prefix is in an index, if any
}

// These figures approximate tables in a steady state. PostgreSQL deduplicates index entries, so the entries for a
// hold's object and owner are attributed to those rows.
var (
	holdsTable    = table{"lockctl_holds", map[Dialect]int{SQLite: 120, PostgreSQL: 152}, []string{"ident", "part", "reason"}, ""}
	objectsTable  = table{"lockctl_objects", map[Dialect]int{SQLite: 60, PostgreSQL: 150}, []string{"kind", "name"}, "name"}
	ownersTable   = table{"lockctl_owners", map[Dialect]int{SQLite: 60, PostgreSQL: 135}, []string{"session", "program", "host", "login", "label"}, "login"}
	backendsTable = table{"lockctl_backends", map[Dialect]int{SQLite: 60, PostgreSQL: 150}, []string{"name", "service"}, "name"}
	actsTable     = table{"lockctl_acts", map[Dialect]int{SQLite: 45, PostgreSQL: 100},
		[]string{"action", "kind", "name", "part", "before", "after", "reason", "program", "host", "login", "label"}, ""}
)

// emptyBytes is the size of the tables and indexes without rows.
var emptyBytes = map[Dialect]int{SQLite: 88 << 10, PostgreSQL: 256 << 10}

// rowBytes returns an SQL expression that estimates the size of row t.
func (t table) rowBytes(d Dialect) string {
	length := "length"
	if d == PostgreSQL {
		length = "pg_column_size" // after compression
	}
	terms := []string{strconv.Itoa(t.fixed[d])}
	for _, column := range t.texts {
		terms = append(terms, fmt.Sprintf("COALESCE(%s(t.%s), 0)", length, column))
	}
	if t.indexed != "" {
		terms = append(terms, fmt.Sprintf("COALESCE(length(substr(t.%s, 1, {indexed})), 0)", t.indexed))
	}
	return strings.Join(terms, " + ")
}

// totalBytes returns an SQL expression that estimates the size of all rows.
func (t table) totalBytes(d Dialect) string {
	return fmt.Sprintf("(SELECT COALESCE(sum(%s), 0) FROM %s AS t)", t.rowBytes(d), t.name)
}
