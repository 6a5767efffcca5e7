package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"golang.org/x/mod/semver"
)

const modulePath = "github.com/lockctl/lockctl"

// A release is a version that is built from the checkout in the working directory.
type release struct {
	version string // such as v0.1.0
	commit  string
	time    time.Time // commit time, used as the modification time of every file
	notes   string

	platforms  []platform
	work, dist string // staging and output directories
}

// localLink matches the target of a Markdown link to a file in the repository.
var localLink = regexp.MustCompile(`\]\(([^:)]+)\)`)

// loadRelease reads the HEAD commit and the first section of the changelog, whose heading is the default version.
func loadRelease(version string) (r release, err error) {
	changelog, err := os.ReadFile("CHANGELOG.md")
	if err != nil {
		return r, err
	}
	_, section, _ := strings.Cut(string(changelog), "\n## ")
	section, _, _ = strings.Cut(section, "\n## ")
	heading, notes, _ := strings.Cut(section, "\n")
	r.version = cmp.Or(version, strings.TrimSpace(heading))
	if r.version == "" || semver.Canonical(r.version) != r.version {
		return r, fmt.Errorf("%q is not a valid version: put a version such as v0.2.0 in the first section heading of CHANGELOG.md, or set VERSION", r.version)
	}
	r.notes = localLink.ReplaceAllString(strings.TrimSpace(notes), "](https://"+modulePath+"/blob/"+r.version+"/$1)") + "\n"
	head, err := output(nil, "git", "log", "-1", "--no-show-signature", "--format=%H %ct")
	if err != nil {
		return r, err
	}
	var seconds int64
	_, err = fmt.Sscan(head, &r.commit, &seconds)
	r.time = time.Unix(seconds, 0).UTC()
	return r, err
}

// checkTree returns an error if the release could not be rebuilt from its version's tag.
func (r release) checkTree() error {
	changes, err := output(nil, "git", "status", "--porcelain")
	if err != nil || changes != "" {
		return cmp.Or(err, errors.New("the working tree has uncommitted changes: commit or stash them"))
	}
	if tagged, err := output(nil, "git", "rev-parse", "--verify", "refs/tags/"+r.version+"^{commit}"); err == nil && tagged != r.commit {
		return fmt.Errorf("tag %s points to another commit: check out the tag, or add a section for a new version to CHANGELOG.md", r.version)
	}
	return nil
}
