package output

import (
	"fmt"
	"io"
	"slices"

	"github.com/lockctl/lockctl/internal/termtext"
)

// writeTables writes the tables that have rows, each after a blank line.
func writeTables(w io.Writer, tables ...termtext.Table) error {
	for _, table := range tables {
		if len(table.Rows) == 0 {
			continue
		}
		if _, err := fmt.Fprintln(w); err != nil {
			return err
		}
		if err := table.Write(w); err != nil {
			return err
		}
	}
	return nil
}

// A table shows a list to people.
type table[T any] struct {
	columns []column[T]
	rows    []T
}

// A column is one of a table of what a record has.
type column[T any] struct {
	head   string
	right  bool
	cell   func(T) string
	varies bool // it is left out if all rows have the same there
	sparse bool // it is left out if no row has anything there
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

// writeFields writes pairs of a name and a value, one per line.
func writeFields(w io.Writer, fields [][2]string) error {
	for _, field := range fields {
		if _, err := fmt.Fprintf(w, "%-9s  %s\n", field[0], termtext.Escape(field[1])); err != nil {
			return err
		}
	}
	return nil
}
