package main

import (
	"fmt"
	"os"
	"strings"
)

const (
	tablePage   = "docs/reference/stores.md"
	tableHeader = "| Row | Version that the server reports | Source | Tests |\n|---|---|---|---|\n"
)

// A table is the table of results, and the page around it.
type table struct {
	before, after string
	lines         map[string]string // by row name
}

func readTable(path string) (*table, error) {
	page, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	t := &table{lines: map[string]string{}}
	var found bool
	t.before, t.after, found = strings.Cut(string(page), tableHeader)
	if !found {
		return nil, fmt.Errorf("%s has no table with this header:\n%s", path, tableHeader)
	}
	for strings.HasPrefix(t.after, "|") {
		var line string
		line, t.after, _ = strings.Cut(t.after, "\n")
		name, _, _ := strings.Cut(strings.TrimPrefix(line, "| `"), "`")
		t.lines[name] = line
	}
	return t, nil
}

// updateTable replaces the result of one row in the page at path. The other rows keep their results.
func updateTable(path string, all []row, changed row, res result) error {
	t, err := readTable(path)
	if err != nil {
		return err
	}
	t.lines[changed.name] = tableLine(changed, res)
	var page strings.Builder
	page.WriteString(t.before + tableHeader)
	for _, r := range all {
		line, ok := t.lines[r.name]
		if !ok {
			line = tableLine(r, result{})
		}
		page.WriteString(line + "\n")
	}
	return os.WriteFile(path, []byte(page.String()+t.after), 0o644)
}

func tableLine(r row, res result) string {
	return fmt.Sprintf("| `%s` | %s | %s | %s |", r.name, strings.Join(res.versions, ", "), r.source, res.status())
}
