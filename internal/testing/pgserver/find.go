package pgserver

import (
	"path/filepath"
	"strconv"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// ProgramEnv is the environment variable for the path of a postgres binary to run instead of Debian's. If the tests run
// as root, other users must be able to read that installation.
const ProgramEnv = "TEST_POSTGRES"

// debianInitdbGlob matches the initdb of each major version that Debian has installed.
const debianInitdbGlob = "/usr/lib/postgresql/*/bin/initdb"

// findBinDir returns the directory that contains initdb and postgres. Unless ProgramEnv is set, it prefers the newest
// Debian installation, and falls back to PATH. If there is none, it skips the test, or fails it in CI.
func findBinDir(t testing.TB) string {
	t.Helper()
	if program := testserver.Selected(t, ProgramEnv); program != "" {
		return filepath.Dir(program)
	}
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
	return filepath.Dir(testserver.Find(t, "initdb"))
}
