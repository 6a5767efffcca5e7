package record

import (
	"context"
	"database/sql"
	"iter"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/lockctl/lockctl/recipes"
)

// namesPageSize is small, because a database reads on until it has a full page of matches.
const namesPageSize = 100

const selectNames = `SELECT o.id, b.name, o.kind, o.name FROM lockctl_objects AS o JOIN lockctl_backends AS n ON n.id = o.backend
JOIN lockctl_backends AS b ON b.id = COALESCE(n.same, n.id) WHERE {where} ORDER BY o.id DESC LIMIT {limit}`

// SearchNames returns the recorded objects whose names contain all words, ignoring case, starting with those that were
// first recorded most recently. Of q, it uses only Name, Prefix, Kinds and Backend. [Name.Holds] is not set.
//
// A lock appears once for each kind that it has had. An object can remain for a while after its holds have been
// deleted. The time that a search takes grows with the number of distinct names, not with the number of holds.
func (r *Record) SearchNames(ctx context.Context, q Query, words ...string) iter.Seq2[Name, error] {
	var w where
	w.matchObject(&q, "o")
	for _, word := range words {
		// The databases fold only ASCII, and PostgreSQL's encoding doubles backslashes. The loop below checks the rest.
		for _, part := range strings.FieldsFunc(strings.ToLower(word), func(r rune) bool { return r < ' ' || r >= utf8.RuneSelf || r == '\\' }) {
			if r.dialect == SQLite {
				w.and("instr(lower(CAST(o.name AS TEXT)), ?) > 0", part)
			} else {
				w.and(`strpos(lower(encode(o.name, 'escape') COLLATE "C"), ?) > 0`, part)
			}
		}
	}
	all := readAll(ctx, r, cursor[Name]{selectNames, &w, "o.id, 0", key{math.MaxInt64, 0}, -1, namesPageSize, scanName})
	return func(yield func(Name, error) bool) {
		for n, err := range all {
			if (err != nil || containsAll(n.Name, words)) && !yield(n, err) {
				return
			}
		}
	}
}

func containsAll(name string, words []string) bool {
	name = strings.ToLower(name)
	for _, word := range words {
		if !strings.Contains(name, strings.ToLower(word)) {
			return false
		}
	}
	return true
}

func scanName(rows *sql.Rows) (Name, key, error) {
	var k key
	var backend, kind, name []byte
	err := rows.Scan(&k.time, &backend, &kind, &name)
	return Name{Backend: string(backend), Kind: recipes.Kind(kind), Name: string(name)}, k, err
}
