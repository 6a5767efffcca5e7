package output

import (
	"encoding/csv"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// A csvWriter writes RFC 4180 CSV for spreadsheets. It starts with a byte order mark, so that they detect UTF-8.
type csvWriter struct{ *csv.Writer }

func newCSVWriter(env *cmdutil.Env, header ...string) csvWriter {
	w := csvWriter{csv.NewWriter(env.Stdout)}
	w.UseCRLF = true
	_ = w.Write(append([]string{operate.ByteOrderMark + header[0]}, header[1:]...)) // flush returns the error
	return w
}

func (w csvWriter) write(cells []string) error {
	for i, cell := range cells {
		cells[i] = escapeFormula(termtext.Escape(cell))
	}
	return w.Write(cells)
}

func (w csvWriter) flush() error {
	w.Flush()
	return w.Error()
}

// escapeFormula prefixes text with an apostrophe if a spreadsheet could interpret it as a formula. Some spreadsheets
// also accept the full-width forms of the operators.
func escapeFormula(text string) string {
	if first, _ := utf8.DecodeRuneInString(text); text != "" && strings.ContainsRune("=+-@\t\r\n＝＋－＠", first) {
		return "'" + text
	}
	return text
}

// A csvLayout converts a JSON type to CSV rows. The column names match the JSON field names.
type csvLayout[J any] struct {
	header []string
	row    func(J) []string
}

var holdCSV = csvLayout[statejson.Hold]{
	header: strings.Fields(`backend kind name part state program host pid user label since granted_after granted ended_after ended
		waited waited_least waited_most held held_least held_most end by reason token mode permits id session`),
	row: func(h statejson.Hold) []string {
		by := ""
		if h.By != nil {
			by = h.By.String()
		}
		return append(append([]string{h.Backend, h.Kind, h.Name, h.Part, h.State}, ownerCells(h.Owner)...),
			timeCell(h.Since), timeCell(h.GrantedAfter), timeCell(h.Granted), timeCell(h.EndedAfter), timeCell(h.Ended),
			secondsCell(h.Waited), secondsCell(h.WaitedLeast), secondsCell(h.WaitedMost),
			secondsCell(h.Held), secondsCell(h.HeldLeast), secondsCell(h.HeldMost),
			h.End, by, h.Reason, h.Token, h.Mode, numberCell(h.Permits), h.ID, h.Session)
	},
}

var auditCSV = csvLayout[statejson.Act]{
	header: strings.Fields("backend kind name part act program host pid user label at reason before after"),
	row: func(a statejson.Act) []string {
		return append(append([]string{a.Backend, a.Kind, a.Name, a.Part, a.Act}, ownerCells(a.By)...), timeCell(a.At), a.Reason, a.Before, a.After)
	},
}

func ownerCells(o recipes.Owner) []string {
	return []string{o.Program, o.Host, numberCell(o.PID), o.User, o.Label}
}

// timeCell formats a time in UTC, in a layout that spreadsheets recognize.
func timeCell(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.DateTime)
}

func secondsCell(s statejson.Seconds) string {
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
