// Package termtext makes untrusted text safe to display in a terminal or on a web page, and formats tables.
package termtext

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/width"
)

// Escape replaces non-printable characters with escape sequences. These include control characters (and therefore
// ANSI sequences), bidirectional marks, invisible characters and invalid UTF-8. The result is a single line.
func Escape(text string) string {
	if utf8.ValidString(text) && strings.IndexFunc(text, needsEscape) < 0 {
		return text
	}
	var b strings.Builder
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, text[0])
		case !needsEscape(r):
			b.WriteRune(r)
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\t':
			b.WriteString(`\t`)
		case r < 0x80:
			fmt.Fprintf(&b, `\x%02x`, r)
		case r <= 0xffff:
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			fmt.Fprintf(&b, `\U%08x`, r)
		}
		text = text[size:]
	}
	return b.String()
}

// needsEscape reports whether r is non-printable. The listed characters are classified as letters or symbols, but
// render as blanks.
func needsEscape(r rune) bool {
	switch r {
	case '\u115f', '\u1160', '\u3164', '\uffa0', '\u2800':
		return true
	}
	return !unicode.IsPrint(r)
}

// Width returns the width of escaped text in terminal columns.
func Width(text string) int {
	n := 0
	for _, r := range text {
		n += runeWidth(r)
	}
	return n
}

func runeWidth(r rune) int {
	if unicode.In(r, unicode.Mn, unicode.Me) {
		return 0
	}
	switch width.LookupRune(r).Kind() {
	case width.EastAsianWide, width.EastAsianFullwidth:
		return 2
	}
	return 1
}

// Confirms reports whether a user typed name, either literally or as Escape displays it.
func Confirms(typed, name string) bool { return typed == name || typed == Escape(name) }

// Clip truncates escaped text to at most limit columns, and marks the cut with "…".
func Clip(text string, limit int) string {
	if Width(text) <= limit {
		return text
	}
	n := 0
	for i, r := range text {
		n += runeWidth(r)
		if n > limit-1 {
			return text[:i] + "…"
		}
	}
	return text
}

// A Table is a header and rows of escaped text.
type Table struct {
	Header     []string
	AlignRight []bool // whether each column is right-aligned
	Rows       [][]string
}

// Lines formats the table with two spaces between columns and no trailing spaces.
func (t Table) Lines() []string {
	widths := make([]int, len(t.Header))
	all := append([][]string{t.Header}, t.Rows...)
	for _, row := range all {
		for i, text := range row {
			widths[i] = max(widths[i], Width(text))
		}
	}
	lines := make([]string, 0, len(all))
	for _, row := range all {
		var b strings.Builder
		for i, text := range row {
			pad := strings.Repeat(" ", widths[i]-Width(text))
			if t.AlignRight[i] {
				b.WriteString(pad + text)
			} else {
				b.WriteString(text + pad)
			}
			b.WriteString("  ")
		}
		lines = append(lines, strings.TrimRight(b.String(), " "))
	}
	return lines
}

// Write writes the lines of the table.
func (t Table) Write(w io.Writer) error {
	_, err := io.WriteString(w, strings.Join(t.Lines(), "\n")+"\n")
	return err
}
