package main

import (
	"io/fs"
	"os"
	"strings"
	"testing"
)

// trackWorkingTree is like Track in internal/testing/worktree, which this module does not depend on. The test cache
// ignores paths that do not start with this module's directory, so the path must not be cleaned.
func trackWorkingTree(t *testing.T) {
	t.Helper()
	dir, err := os.Getwd()
	if err == nil {
		err = fs.WalkDir(os.DirFS(dir+"/../.."), ".", func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() && path != "." && strings.HasPrefix(entry.Name(), ".") {
				return fs.SkipDir
			}
			return err
		})
	}
	if err != nil {
		t.Fatal(err)
	}
}
