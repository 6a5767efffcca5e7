package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const modulePrefix = "github.com/lockctl/lockctl/"

// A result is the outcome of a test or, if test is empty, of a package.
type result struct {
	pkg, test string
	action    string // "pass", "fail" or "skip"; empty if the test binary exited first
	seconds   float64
	output    []string // the lines, unless the test passed

	hasSubtests, subtestFailed bool
}

func (r *result) name() string { return strings.TrimSpace(r.pkg + " " + r.test) }

// skipReason returns the rest of the line after marker, if the test was skipped with that marker.
func (r *result) skipReason(marker string) (string, bool) {
	for _, line := range slices.Backward(r.output) {
		if _, reason, ok := strings.Cut(line, marker); ok && r.action == "skip" {
			return strings.TrimSpace(reason), true
		}
	}
	return "", false
}

// eventFiles returns the paths of the files of events in dir whose names start with prefix.
func eventFiles(dir, prefix string) (paths []string, err error) {
	files, err := os.ReadDir(dir)
	for _, file := range files {
		if name := file.Name(); strings.HasPrefix(name, prefix) && strings.HasSuffix(name, ".json") {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths, err
}

// readResults reads files of events.
func readResults(files ...string) ([]*result, error) {
	var all []*result
	for _, file := range files {
		events, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		all = append(all, parseEvents(events)...)
	}
	return all, nil
}

// parseEvents returns the results of one run of "go test -json".
func parseEvents(events []byte) []*result {
	var all []*result
	byName := map[string]*result{}
	for line := range bytes.Lines(events) {
		var e struct {
			Action, Package, Test, Output string
			Elapsed                       float64
		}
		if json.Unmarshal(line, &e) != nil || e.Package == "" {
			continue // the last line of a killed run, or compiler output; either has already failed the target
		}
		pkg := strings.TrimPrefix(e.Package, modulePrefix)
		key := pkg + " " + e.Test
		r := byName[key]
		if r == nil || e.Action == "run" { // -count repeats names
			r = &result{pkg: pkg, test: e.Test}
			byName[key], all = r, append(all, r)
		}
		switch e.Action {
		case "output":
			r.output = append(r.output, e.Output)
		case "pass":
			r.action, r.seconds, r.output = e.Action, e.Elapsed, nil
		case "fail", "skip":
			r.action, r.seconds = e.Action, e.Elapsed
		}
	}
	for _, r := range all {
		for name := r.test; name != ""; {
			name, _ = path.Split(name)
			name = strings.TrimSuffix(name, "/")
			if parent := byName[r.pkg+" "+name]; parent != nil {
				parent.hasSubtests = true
				parent.subtestFailed = parent.subtestFailed || r.action == "fail"
			}
		}
	}
	return all
}
