// Package worktree keeps Go's test cache correct for tests that build or run the working tree in another process.
package worktree

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Track makes the cached result of the test's package depend on every file in its module, except in hidden directories.
//
// The cache sees only the files that the test process itself opens, not those that "go build" reads on its behalf.
// Opening a directory records the name, size and modification time of each entry, so added files count too.
func Track(t testing.TB) {
	t.Helper()
	root := moduleRoot(t)
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && path != root && strings.HasPrefix(entry.Name(), ".") {
			return fs.SkipDir
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func moduleRoot(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	t.Fatal("the working directory is not in a Go module")
	return ""
}
