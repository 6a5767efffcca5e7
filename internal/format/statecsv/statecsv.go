// Package statecsv writes holds and audit entries as CSV for spreadsheets. The CLI and the console share it.
package statecsv

import (
	"encoding/csv"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// A Writer writes RFC 4180 CSV for spreadsheets. It starts with a byte order mark, so that they detect UTF-8.
type Writer struct{ csv *csv.Writer }

// NewWriter returns a buffered writer that starts with the header row.
func NewWriter(to io.Writer, header ...string) Writer {
	w := csv.NewWriter(to)
	w.UseCRLF = true
	_ = w.Write(append([]string{operate.ByteOrderMark + header[0]}, header[1:]...)) // Flush returns the error
	return Writer{w}
}

// Write escapes the cells in place and writes them as one row.
func (w Writer) Write(cells []string) error {
	for i, cell := range cells {
		cells[i] = escapeFormula(termtext.Escape(cell))
	}
	return w.csv.Write(cells)
}

// Flush writes the buffered rows, and returns the first error of the writer.
func (w Writer) Flush() error {
	w.csv.Flush()
	return w.csv.Error()
}

// escapeFormula prefixes text with an apostrophe if a spreadsheet could interpret it as a formula. Some spreadsheets
// also accept the full-width forms of the operators.
func escapeFormula(text string) string {
	if first, _ := utf8.DecodeRuneInString(text); text != "" && strings.ContainsRune("=+-@\t\r\n＝＋－＠", first) {
		return "'" + text
	}
	return text
}

// A Layout converts a JSON type to CSV rows. The column names match the JSON field names.
type Layout[J any] struct {
	Header []string
	Row    func(J) []string
}

// Holds is the layout of holds.
var Holds = Layout[statejson.Hold]{
	Header: strings.Fields(`backend kind name part state program host pid user label since granted_after granted ended_after ended
		waited waited_least waited_most held held_least held_most end by reason token mode permits id session`),
	Row: func(h statejson.Hold) []string {
		by := ""
		if h.By != nil {
			by = h.By.String()
		}
		return append(append([]string{h.Backend, h.Kind, h.Name, h.Part, h.State}, ownerCells(h.Owner)...),
			Time(h.Since), Time(h.GrantedAfter), Time(h.Granted), Time(h.EndedAfter), Time(h.Ended),
			Seconds(h.Waited), Seconds(h.WaitedLeast), Seconds(h.WaitedMost),
			Seconds(h.Held), Seconds(h.HeldLeast), Seconds(h.HeldMost),
			h.End, by, h.Reason, h.Token, h.Mode, numberCell(h.Permits), h.ID, h.Session)
	},
}

// Acts is the layout of audit entries.
var Acts = Layout[statejson.Act]{
	Header: strings.Fields("backend kind name part act program host pid user label at reason before after"),
	Row: func(a statejson.Act) []string {
		return append(append([]string{a.Backend, a.Kind, a.Name, a.Part, a.Act}, ownerCells(a.By)...), Time(a.At), a.Reason, a.Before, a.After)
	},
}

func ownerCells(o recipes.Owner) []string {
	return []string{o.Program, o.Host, numberCell(o.PID), o.User, o.Label}
}

// Time formats a time in UTC, in a layout that spreadsheets recognize.
func Time(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.DateTime)
}

// Seconds formats a duration in seconds, or returns "" if it is unknown.
func Seconds(s statejson.Seconds) string {
	if !s.Known {
		return ""
	}
	return strconv.FormatFloat(s.Seconds(), 'f', -1, 64)
}

func numberCell(n int) string {
	if n == 0 {
		return ""
	}
	return strconv.Itoa(n)
}
