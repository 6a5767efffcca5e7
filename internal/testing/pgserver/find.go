package pgserver

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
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

// serverCredential returns the user to run the server as, or nil for the current user. PostgreSQL refuses to run as
// root, so root uses the account "postgres" or "nobody".
func serverCredential() (*syscall.Credential, error) {
	if os.Getuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		u, err = user.Lookup("nobody")
	}
	if err != nil {
		return nil, fmt.Errorf("find a non-root user for PostgreSQL: %w", err)
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return nil, fmt.Errorf("id of user %s: %w", u.Username, err)
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		return nil, fmt.Errorf("group of user %s: %w", u.Username, err)
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
}
