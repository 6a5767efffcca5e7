package main

import (
	"fmt"
	goversion "go/version"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/semver"
)

// versions maps module paths to versions. The path "go" stands for the go directive.
type versions map[string]string

// A policy is the content of floors.txt.
type policy struct {
	floors   versions
	accepted []string // IDs of the vulnerabilities that lockctl cannot trigger
}

// parsePolicy parses lines of the forms "MODULE VERSION REASON" and "accept ID REASON".
func parsePolicy(text string) (policy, error) {
	p := policy{floors: versions{}}
	for i, line := range strings.Split(text, "\n") {
		switch fields := strings.Fields(line); {
		case len(fields) == 0 || strings.HasPrefix(fields[0], "#"):
		case len(fields) < 3:
			return p, fmt.Errorf("%s:%d: expected a module, a version and a reason", floorsFile, i+1)
		case fields[0] == "accept":
			p.accepted = append(p.accepted, fields[1])
		case p.floors[fields[0]] != "":
			return p, fmt.Errorf("%s:%d: %s is listed twice", floorsFile, i+1, fields[0])
		default:
			p.floors[fields[0]] = fields[1]
		}
	}
	return p, nil
}

// checkVersions compares go.mod with the policy and with current.mod.
func checkVersions(root string, p policy) ([]string, error) {
	required, err := readModfile(filepath.Join(root, floorsModfile))
	if err != nil {
		return nil, err
	}
	current, err := readModfile(filepath.Join(root, currentModfile))
	if err != nil {
		return nil, err
	}
	graph, err := output(root, []string{"GOWORK=off"}, "go", "mod", "graph", "-modfile="+floorsModfile)
	if err != nil {
		return nil, err
	}
	return append(unexplained(required, p.floors, string(graph)), outdated(current, required)...), nil
}

func readModfile(name string) (versions, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	file, err := modfile.Parse(name, text, nil)
	if err != nil {
		return nil, err
	}
	required := versions{}
	if file.Go != nil {
		required["go"] = file.Go.Version
	}
	for _, r := range file.Require {
		required[r.Mod.Path] = r.Mod.Version
	}
	return required, nil
}

// unexplained describes the requirements that are neither floors nor implied by floors, and the unused floors.
func unexplained(required, floors versions, graph string) (problems []string) {
	implied := reachable(floors, graph)
	for _, path := range slices.Sorted(maps.Keys(required)) {
		switch version, floor := required[path], floors[path]; {
		case floor != "" && floor != version:
			problems = append(problems, fmt.Sprintf("go.mod requires %s %s, but its floor is %s: restore the floor, or change %s and give the reason",
				path, version, floor, floorsFile))
		case !implied[path+"@"+version]:
			problems = append(problems, fmt.Sprintf("go.mod requires %s %s, which no floor needs: lower it, or add the oldest version that works to %s",
				path, version, floorsFile))
		}
	}
	for _, path := range slices.Sorted(maps.Keys(floors)) {
		if required[path] == "" {
			problems = append(problems, fmt.Sprintf("go.mod does not require %s: remove it from %s", path, floorsFile))
		}
	}
	return problems
}

// reachable returns the nodes that the floors lead to in the output of "go mod graph". An incoming edge is not enough,
// because modules that are released together often require each other.
func reachable(floors versions, graph string) map[string]bool {
	edges := map[string][]string{}
	for line := range strings.Lines(graph) {
		from, to, _ := strings.Cut(strings.TrimSpace(line), " ")
		edges[from] = append(edges[from], to)
	}
	seen := map[string]bool{}
	var visit func(node string)
	visit = func(node string) {
		if !seen[node] {
			seen[node] = true
			for _, next := range edges[node] {
				visit(next)
			}
		}
	}
	for path, version := range floors {
		visit(path + "@" + version)
	}
	return seen
}

// outdated describes the modules that are older in current.mod than in go.mod. Each modfile has some indirect
// requirements that the other lacks.
func outdated(current, required versions) (problems []string) {
	for _, path := range slices.Sorted(maps.Keys(current)) {
		have, floor := current[path], required[path]
		order := semver.Compare(have, floor)
		if path == "go" {
			order = goversion.Compare("go"+have, "go"+floor)
		}
		if floor != "" && order < 0 {
			problems = append(problems, fmt.Sprintf("current.mod requires %s %s, which is older than in go.mod: run go get -modfile=current.mod %[1]s@%[3]s",
				path, have, floor))
		}
	}
	return problems
}
