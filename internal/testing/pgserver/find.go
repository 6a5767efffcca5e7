package pgserver

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

// debianInitdbGlob matches the initdb of each major version that Debian has installed.
const debianInitdbGlob = "/usr/lib/postgresql/*/bin/initdb"

// findBinDir returns the directory that contains initdb and postgres. It prefers the newest Debian installation, and
// falls back to PATH. If there is none, it skips the test, or fails it in CI.
func findBinDir(t testing.TB) string {
	t.Helper()
	found, err := filepath.Glob(debianInitdbGlob)
	if err != nil { // only for a malformed pattern
		t.Fatal(err)
	}
	newest, dir := -1, ""
	for _, initdb := range found {
		bin := filepath.Dir(initdb)
		if major, err := strconv.Atoi(filepath.Base(filepath.Dir(bin))); err == nil && major > newest {
			newest, dir = major, bin
		}
	}
	if dir != "" {
		return dir
	}
	initdb, err := exec.LookPath("initdb")
	if err != nil {
		missing := t.Skipf
		if os.Getenv("CI") != "" {
			missing = t.Fatalf
		}
		missing("no PostgreSQL: %v", err)
	}
	return filepath.Dir(initdb)
}
