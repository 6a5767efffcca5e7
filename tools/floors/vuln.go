package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The scanner is not in tools/go.mod, because its version has to keep up with the Go release.
const govulncheck = "golang.org/x/vuln/cmd/govulncheck@latest"

// checkVulnerabilities describes the known vulnerabilities in code that the libraries and commands call.
func checkVulnerabilities(root string, p policy, db string) (problems []string, err error) {
	bin, err := os.MkdirTemp("", "floors")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(bin) }() // a failed cleanup does not affect the result
	if _, err := output(root, []string{"GOBIN=" + bin}, "go", "install", govulncheck); err != nil {
		return nil, err
	}
	// Users choose their own Go version, but a release includes our standard library.
	for _, set := range []struct {
		modfile string
		ignored []string
	}{{floorsModfile, append([]string{"stdlib"}, p.accepted...)}, {currentModfile, p.accepted}} {
		report, err := scan(root, bin, set.modfile, db)
		if err != nil {
			return problems, err
		}
		found, err := called(report, set.ignored)
		if err != nil {
			return problems, err
		}
		for _, text := range found {
			problems = append(problems, set.modfile+": "+text)
		}
	}
	return problems, nil
}

// scan runs the govulncheck in bin with the dependencies in modfile, and returns its JSON output. It uses an overlay,
// because govulncheck fails if GOFLAGS contains -modfile.
func scan(root, bin, modfile, db string) ([]byte, error) {
	replace := map[string]string{"go.mod": modfile, "go.sum": strings.TrimSuffix(modfile, ".mod") + ".sum"}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return nil, err
	}
	overlay := filepath.Join(bin, "overlay.json")
	if err := os.WriteFile(overlay, text, 0o600); err != nil {
		return nil, err
	}
	env := []string{"GOWORK=off", "GOFLAGS=-buildvcs=false '-overlay=" + overlay + "'"}
	return output(root, env, filepath.Join(bin, "govulncheck"), "-db", db, "-format", "json", "./...")
}

// called describes the findings in govulncheck's JSON output whose vulnerable function is reachable, except for those
// with an ignored ID or module.
func called(report []byte, ignored []string) (found []string, err error) {
	for decoder := json.NewDecoder(bytes.NewReader(report)); decoder.More(); {
		var message struct {
			Finding struct {
				OSV   string
				Fixed string `json:"fixed_version"`
				Trace []struct{ Module, Version, Function string }
			}
		}
		if err := decoder.Decode(&message); err != nil {
			return nil, fmt.Errorf("read govulncheck's output: %w", err)
		}
		f := message.Finding
		if len(f.Trace) == 0 || f.Trace[0].Function == "" || slices.Contains(ignored, f.OSV) || slices.Contains(ignored, f.Trace[0].Module) {
			continue
		}
		remedy := "no version fixes it"
		if f.Fixed != "" {
			remedy = "upgrade to " + f.Fixed
		}
		found = append(found, fmt.Sprintf("%s %s has the vulnerability %s: %s", f.Trace[0].Module, f.Trace[0].Version, f.OSV, remedy))
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}
