package report

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// A Table is a header and rows of text. The first column and the columns in Left are left-aligned, and the
// others are right-aligned.
type Table struct {
	Header []string
	Rows   [][]string
	Left   []int // the indexes of additional left-aligned columns
}

// Text writes the table with aligned columns.
func (t Table) Text(w io.Writer) error {
	width := make([]int, len(t.Header))
	for _, row := range append([][]string{t.Header}, t.Rows...) {
		for i, cell := range row {
			if lastCell := i > 0 && strings.Join(row[i+1:], "") == ""; lastCell && i+1 < len(row) {
				break // a cell followed by empty cells may overflow its column
			}
			width[i] = max(width[i], utf8.RuneCountInString(cell))
		}
	}
	for _, row := range append([][]string{t.Header}, t.Rows...) {
		var line strings.Builder
		for i, cell := range row {
			space := strings.Repeat(" ", max(0, width[i]-utf8.RuneCountInString(cell)))
			if t.isLeftAligned(i) {
				line.WriteString(cell + space + "  ")
			} else {
				line.WriteString(space + cell + "  ")
			}
		}
		if _, err := fmt.Fprintln(w, strings.TrimRight(line.String(), " ")); err != nil {
			return err
		}
	}
	return nil
}

var markdownText = strings.NewReplacer("|", `\|`, "<", "&lt;")

// Markdown writes the table as Markdown.
func (t Table) Markdown(w io.Writer) error {
	rule := make([]string, len(t.Header))
	for i := range rule {
		rule[i] = "---:"
		if t.isLeftAligned(i) {
			rule[i] = "---"
		}
	}
	for _, row := range append([][]string{t.Header, rule}, t.Rows...) {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = markdownText.Replace(cell)
		}
		if _, err := fmt.Fprintf(w, "| %s |\n", strings.Join(cells, " | ")); err != nil {
			return err
		}
	}
	return nil
}

func (t Table) isLeftAligned(column int) bool {
	for _, l := range t.Left {
		if l == column {
			return true
		}
	}
	return column == 0
}

// Table returns the scenario's results. The row of a contender that was not measured gives the reason.
func (s *Scenario) Table() Table {
	t := Table{Header: []string{"contender", "time per " + s.Operation, "range", "p50", "p99", "× lockctl"}}
	counted := s.countNames()
	t.Header = append(t.Header, counted...)
	ours := s.Ours()
	if ours != nil && !strings.HasPrefix(ours.Name, "lockctl") {
		t.Header[5] = "× " + ours.Name
	}
	for _, r := range s.Results {
		row := make([]string, len(t.Header))
		row[0] = r.Name
		if len(r.Samples) == 0 {
			row[1] = "not measured: " + r.SkipReason
			t.Rows = append(t.Rows, row)
			continue
		}
		shortest, longest := r.Range()
		copy(row[1:], []string{
			Duration(r.Time()), Duration(shortest) + " – " + Duration(longest),
			Duration(r.Quantile(0.5)), Duration(r.Quantile(0.99)),
		})
		if ours != nil {
			row[5] = Ratio(r.RatioTo(ours))
		}
		for i, name := range counted {
			if value, ok := r.Count(name); ok {
				row[6+i] = formatCount(value)
			}
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// countNames returns the distinct names of the results' counts, in order of appearance.
func (s *Scenario) countNames() []string {
	var names []string
	seen := map[string]bool{}
	for _, r := range s.Results {
		for _, c := range r.Counts {
			if !seen[c.Name] {
				seen[c.Name] = true
				names = append(names, c.Name)
			}
		}
	}
	return names
}

// StoreComparison returns a table that compares the stores. Each row has lockctl's results in one group's cycle and
// handoff-2 scenarios.
func StoreComparison(groups []Group) Table {
	t := Table{Header: []string{"Store", "Lock + unlock", "p99", "Lock", "Unlock", "Handoff", "Cost of lock + unlock"}, Left: []int{6}}
	for _, g := range groups {
		cycle, handoff := g.ours("cycle"), g.ours("handoff-2")
		if cycle == nil {
			continue
		}
		row := []string{g.Title, Duration(cycle.Quantile(0.5)), Duration(cycle.Quantile(0.99)), "", "", "", cycle.cost()}
		for i, name := range []string{MicrosToLock, MicrosToUnlock} {
			if micros, ok := cycle.Count(name); ok {
				row[3+i] = Duration(time.Duration(micros * float64(time.Microsecond)))
			}
		}
		if handoff != nil {
			row[5] = Duration(handoff.Time())
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// ours returns lockctl's result in the named scenario, or nil if there is none.
func (g *Group) ours(scenario string) *Result {
	for _, s := range g.Scenarios {
		if strings.HasSuffix(s.Name, "/"+scenario) {
			return s.Ours()
		}
	}
	return nil
}

// cost formats the requests per cycle or, if they were not counted, the commits and reads.
func (r *Result) cost() string {
	lock, ok := r.Count(RequestsToLock)
	unlock, _ := r.Count(RequestsToUnlock)
	if ok {
		return fmt.Sprintf("%s + %s requests", formatCount(lock), formatCount(unlock))
	}
	var parts []string
	for _, name := range []string{"commits", "reads"} {
		if value, ok := r.Count(name); ok {
			parts = append(parts, formatCount(value)+" "+name)
		}
	}
	return strings.Join(parts, ", ")
}

// Goals returns a table of the scenarios' goals and their outcomes.
func Goals(scenarios []*Scenario) Table {
	t := Table{Header: []string{"Scenario", "Goal", "Measured", "Result"}, Left: []int{1, 2, 3}}
	for _, s := range scenarios {
		for _, g := range s.Goals {
			outcome := g.Check(s)
			t.Rows = append(t.Rows, []string{s.Name, g.Text, outcome.Figure, outcome.String()})
		}
	}
	return t
}

// Missed returns the scenario name and the explanation for each missed goal that has one, without duplicates.
func Missed(scenarios []*Scenario) [][2]string {
	var reasons [][2]string
	for _, s := range scenarios {
		for _, g := range s.Goals {
			reason := [2]string{s.Name, g.reason}
			if o := g.Check(s); o.Figure != "" && !o.Met && g.reason != "" && !slices.Contains(reasons, reason) {
				reasons = append(reasons, reason)
			}
		}
	}
	return reasons
}

// Duration formats d with three significant digits.
func Duration(d time.Duration) string {
	switch {
	case d < time.Microsecond:
		return fmt.Sprintf("%d ns", d.Nanoseconds())
	case d < time.Millisecond:
		return threeDigits(float64(d)/float64(time.Microsecond)) + " µs"
	case d < time.Second:
		return threeDigits(float64(d)/float64(time.Millisecond)) + " ms"
	default:
		return threeDigits(d.Seconds()) + " s"
	}
}

// Ratio formats a ratio, such as "1.50 ×".
func Ratio(r float64) string { return threeDigits(r) + " ×" }

// threeDigits formats x with about three significant digits, but never truncates the integer part.
func threeDigits(x float64) string {
	switch {
	case x < 9.995:
		return fmt.Sprintf("%.2f", x)
	case x < 99.95:
		return fmt.Sprintf("%.1f", x)
	default:
		return fmt.Sprintf("%.0f", x)
	}
}

// formatCount formats x with two decimals, or with none if they are both zero.
func formatCount(x float64) string {
	return strings.TrimSuffix(fmt.Sprintf("%.2f", x), ".00")
}
