package cli

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A table shows a list to people.
type table[T any] struct {
	columns []recordColumn[T]
	rows    []T
}

// A recordColumn is one of a table of what a record has.
type recordColumn[T any] struct {
	head   string
	right  bool
	cell   func(T) string
	varies bool // it is left out if all rows have the same there
	sparse bool // it is left out if no row has anything there
}

func (t table[T]) write(a *app) error {
	if len(t.rows) == 0 {
		return nil
	}
	return t.layOut().Write(a.Stdout)
}

func (t table[T]) layOut() termtext.Table {
	out := termtext.Table{Rows: make([][]string, len(t.rows))}
	for _, c := range t.columns {
		cells := make([]string, 0, len(t.rows))
		for _, row := range t.rows {
			cells = append(cells, c.cell(row))
		}
		if len(cells) > 0 && !slices.ContainsFunc(cells, func(cell string) bool { return cell != cells[0] }) && (c.varies || c.sparse && cells[0] == "") {
			continue
		}
		out.Header, out.Right = append(out.Header, c.head), append(out.Right, c.right)
		for i, cell := range cells {
			out.Rows[i] = append(out.Rows[i], cell)
		}
	}
	return out
}

func holdTable(q record.Query, now time.Time) table[record.Hold] {
	type columns = []recordColumn[record.Hold]
	all := columns{
		{head: "WHEN", cell: func(h record.Hold) string { return statejson.When(h.HoldRecord, moment) }},
		{head: "BACKEND", varies: true, cell: func(h record.Hold) string { return termtext.Escape(h.Backend) }},
		{head: "KIND", varies: true, cell: func(h record.Hold) string { return termtext.Escape(string(h.Kind)) }},
	}
	if q.Name == "" {
		all = append(all, columns{{head: "NAME", cell: func(h record.Hold) string { return termtext.Escape(h.Name) }}}...)
	}
	return table[record.Hold]{columns: append(all, columns{
		{head: "PART", sparse: true, cell: func(h record.Hold) string { return cell(h.Part) }},
		{head: "OWNER", cell: func(h record.Hold) string { return termtext.Escape(h.Owner.String()) }},
		{head: "USER", cell: func(h record.Hold) string { return termtext.Escape(h.Owner.User) }},
		{head: "WAITED", right: true, cell: func(h record.Hold) string { return lasted(statejson.Waited(statejson.AsOf(now, h.HoldRecord))) }},
		{head: "HELD", right: true, cell: func(h record.Hold) string { return lasted(statejson.Held(statejson.AsOf(now, h.HoldRecord))) }},
		{head: "TOKEN", right: true, cell: func(h record.Hold) string { return statejson.Token(h.Token) }},
		{head: "OUTCOME", cell: func(h record.Hold) string { return termtext.Escape(statejson.Ending(h.HoldRecord)) }},
	}...)}
}

func actTable(q record.Query) table[record.Act] {
	type columns = []recordColumn[record.Act]
	all := columns{
		{head: "WHEN", cell: func(a record.Act) string { return moment(a.At) }},
		{head: "BACKEND", varies: true, cell: func(a record.Act) string { return termtext.Escape(a.Backend) }},
		{head: "ACTION", cell: func(a record.Act) string { return termtext.Escape(string(a.Do)) }},
		{head: "KIND", cell: func(a record.Act) string { return termtext.Escape(string(a.Kind)) }},
	}
	if q.Name == "" {
		all = append(all, columns{{head: "NAME", cell: func(a record.Act) string { return termtext.Escape(a.Name) }}}...)
	}
	return table[record.Act]{columns: append(all, columns{
		{head: "PART", sparse: true, cell: func(a record.Act) string { return partActedOn(a.Act) }},
		{head: "BY", cell: func(a record.Act) string { return termtext.Escape(a.By.String()) }},
		{head: "USER", cell: func(a record.Act) string { return termtext.Escape(a.By.User) }},
		{head: "CHANGE", sparse: true, cell: func(a record.Act) string { return cell(statejson.Change(a.Act)) }},
		{head: "REASON", cell: func(a record.Act) string { return termtext.Escape(a.Reason) }},
	}...)}
}

// partActedOn is the part that an act was about. Of a lock it is the ID of a hold, which tells people nothing.
func partActedOn(a recipes.Act) string {
	if a.Kind.Family() == recipes.KindLock {
		return ""
	}
	return cell(a.Part)
}

// lasted is a span for people: "4m03s", or with its bounds.
func lasted(s statejson.Span) string {
	least, most := short(s.Least), short(s.Most)
	switch {
	case !s.Known:
		return ""
	case least == most:
		return most
	case s.Least == 0:
		return "up to " + most
	}
	return least + " to " + most
}

// short is a duration for people, who see also what takes less than a second.
func short(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return units(d)
	case d >= time.Second:
		return fmt.Sprintf("%.1fs", d.Truncate(100*time.Millisecond).Seconds())
	}
	return fmt.Sprintf("%dms", d/time.Millisecond)
}
