package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// An api is the public packages of a module, and the internal packages whose types they expose.
type api struct {
	apidiff.Module
	public  int             // the number of public packages
	exposed map[string]bool // the exposed internal types, such as "./internal/statejson.State"
}

// loadCommit returns the public packages of a commit.
func (g gate) loadCommit(ctx context.Context, commit string) (*api, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "sh", g.checkout, commit)
	cmd.Dir, cmd.Stderr = g.root, &stderr
	tree, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s (%w)", strings.TrimSpace(stderr.String()), err)
	}
	return loadAPI(ctx, strings.TrimSpace(string(tree)))
}

// loadAPI returns the public packages of the module in dir. It lists them first, to avoid compiling the commands.
func loadAPI(ctx context.Context, dir string) (*api, error) {
	all, err := load(ctx, dir, packages.NeedName|packages.NeedModule|packages.NeedFiles, "./...")
	if err != nil {
		return nil, err
	}
	var module api
	var paths []string
	for _, p := range all {
		if isPublic(p) {
			module.Path, paths = p.Module.Path, append(paths, p.PkgPath)
		}
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("%s has no public packages", dir)
	}
	public, err := load(ctx, dir, packages.NeedName|packages.NeedTypes, paths...)
	if err != nil {
		return nil, err
	}
	for _, p := range public {
		module.Packages = append(module.Packages, p.Types)
	}
	module.public = len(public)
	module.addExposedTypes()
	return &module, nil
}

// load fails if any package has an error, because a partial API would hide changes.
func load(ctx context.Context, dir string, mode packages.LoadMode, patterns ...string) ([]*packages.Package, error) {
	loaded, err := packages.Load(&packages.Config{Context: ctx, Dir: dir, Mode: mode, BuildFlags: []string{"-buildvcs=false"}}, patterns...)
	for _, p := range loaded {
		for _, problem := range p.Errors {
			err = errors.Join(err, problem)
		}
	}
	return loaded, err
}

// isPublic reports whether docs/reference/compatibility.md covers a package.
func isPublic(p *packages.Package) bool {
	elements := strings.Split(strings.TrimPrefix(p.PkgPath, p.Module.Path+"/"), "/")
	return p.Name != "main" && len(p.GoFiles) > 0 && !slices.Contains(elements, "internal") &&
		!slices.Contains([]string{"bench", "chaos", "cmd"}, elements[0])
}

// incompatibleChanges returns apidiff's message for each incompatible change, sorted.
func incompatibleChanges(released, current *api) []string {
	var messages []string
	for _, change := range apidiff.ModuleChanges(&released.Module, &current.Module).Changes {
		if !change.Compatible && released.covers(change.Message) {
			messages = append(messages, strings.ReplaceAll(change.Message, current.Path+"/", ""))
		}
	}
	slices.Sort(messages)
	return slices.Compact(messages)
}
