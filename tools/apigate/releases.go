package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// A release is a released commit and the accepted incompatible changes since that commit.
type release struct {
	commit   string
	accepted []string
}

// readReleases parses releasesFile, whose header describes the syntax.
func readReleases(root string) ([]release, error) {
	text, err := os.ReadFile(filepath.Join(root, releasesFile))
	if err != nil {
		return nil, err
	}
	var releases []release
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		commit, isRelease := strings.CutPrefix(line, "release ")
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case isRelease:
			releases = append(releases, release{commit: commit})
		case len(releases) == 0:
			return nil, fmt.Errorf(`%s:%d: an accepted change must follow a "release COMMIT" line`, releasesFile, i+1)
		default:
			last := &releases[len(releases)-1]
			last.accepted = append(last.accepted, line)
		}
	}
	if len(releases) == 0 {
		return nil, fmt.Errorf(`%s has no "release COMMIT" line`, releasesFile)
	}
	return releases, nil
}
