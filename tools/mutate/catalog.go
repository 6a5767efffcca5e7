package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// An entry is a mutation and its test, or a note on the survivors in a function.
type entry struct {
	position string // the catalog's file and line
	file     string
	function string
	change   string // "OLD => NEW"
	test     test   // the test that catches the mutation
	note     string // "harmless: REASON", instead of change and test
}

func (e entry) harmless() bool { return e.note != "" }

// covers reports whether e lists m, or has a note for its function.
func (e entry) covers(m *mutation) bool {
	return e.file == m.function.file.path && e.function == m.function.name && (e.harmless() || e.change == m.change())
}

// readCatalog parses every .txt file in dir.
func readCatalog(dir string) ([]entry, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.txt"))
	if err != nil || len(paths) == 0 {
		return nil, cmp.Or(err, fmt.Errorf("%s has no catalog; run this command in the tools directory", dir))
	}
	var all []entry
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		entries, err := parseCatalog(path, string(text))
		if err != nil {
			return nil, err
		}
		all = append(all, entries...)
	}
	return all, nil
}

func parseCatalog(path, text string) ([]entry, error) {
	var (
		entries []entry
		next    entry
		names   []string // the functions on the last unindented line
	)
	for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		next.position = fmt.Sprintf("%s:%d", path, i+1)
		content, fields := strings.TrimSpace(line), strings.Fields(line)
		switch depth := len(line) - len(strings.TrimLeft(line, "\t")); {
		case content == "" || content[0] == '#':
		case depth == 0 && len(fields) > 1 && strings.HasSuffix(fields[0], ".go"):
			next, names = entry{file: filepath.ToSlash(filepath.Clean(fields[0])), function: fields[1]}, fields[1:]
		case depth == 1 && len(names) == 1 && len(fields) == 3 && fields[0] == "test":
			next.test, next.note = test{fields[1], fields[2]}, ""
		case depth == 1 && len(names) > 0 && len(fields) > 1 && fields[0] == "harmless:":
			next.test, next.change, next.note = test{}, "", content
			for _, next.function = range names {
				entries = append(entries, next)
			}
		case depth == 2 && next.test != test{} && strings.Contains(content, arrow):
			next.change = content
			entries = append(entries, next)
		default:
			return nil, fmt.Errorf(`%s: want "FILE FUNCTION", one tab and "test PACKAGE NAME" or "harmless: REASON", `+
				`or two tabs and "OLD => NEW" after a test`, next.position)
		}
	}
	return entries, nil
}

// resolve finds the code of each entry, and returns the mutations that have a test. It reports all entries whose code no
// longer exists.
func resolve(sources *sources, entries []entry) (map[*mutation]entry, error) {
	guards, seen := map[*mutation]entry{}, map[string]bool{}
	var errs []error
	for _, e := range entries {
		m, err := sources.find(e.file, e.function, e.change)
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", e.position, err))
		case e.harmless():
		case seen[m.String()]:
			errs = append(errs, fmt.Errorf("%s: %v is listed twice", e.position, m))
		default:
			guards[m], seen[m.String()] = e, true
		}
	}
	return guards, errors.Join(errs...)
}
