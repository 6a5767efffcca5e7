package output

import (
	"fmt"
	"io"
	"slices"

	"github.com/lockctl/lockctl/internal/text/termtext"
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

// A table builds a text table with one row for each value.
type table[T any] struct {
	columns []column[T]
	rows    []T
}

type column[T any] struct {
	header        string
	right         bool // align right
	cell          func(T) string
	hideIfUniform bool // omit the column if all of its cells are equal
	hideIfEmpty   bool // omit the column if all of its cells are empty
}

func (t table[T]) render() termtext.Table {
	out := termtext.Table{Rows: make([][]string, len(t.rows))}
	for _, c := range t.columns {
		cells := make([]string, 0, len(t.rows))
		for _, row := range t.rows {
			cells = append(cells, c.cell(row))
		}
		uniform := len(cells) > 0 && !slices.ContainsFunc(cells, func(cell string) bool { return cell != cells[0] })
		if uniform && (c.hideIfUniform || c.hideIfEmpty && cells[0] == "") {
			continue
		}
		out.Header, out.AlignRight = append(out.Header, c.header), append(out.AlignRight, c.right)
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
