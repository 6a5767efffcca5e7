package testserver

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

// A NotInstalledError reports that a server, another program or a library is not installed.
type NotInstalledError string

func (e NotInstalledError) Error() string { return string(e) }

// LookPath returns the path of the first program that is installed, or a [NotInstalledError]. Each program is a path or a
// name to look up in PATH.
func LookPath(programs ...string) (string, error) {
	for _, p := range programs {
		if path, err := exec.LookPath(p); err == nil {
			return path, nil
		}
	}
	return "", NotInstalledError(filepath.Base(programs[0]) + " is not installed")
}

// Locate returns the absolute path of the program that an environment variable selects. If the variable is empty, it calls
// [LookPath]. A missing selected program is not a [NotInstalledError]: a skip or a fallback would look like a pass on that
// version.
func Locate(variable string, programs ...string) (string, error) {
	program := os.Getenv(variable)
	if program == "" {
		return LookPath(programs...)
	}
	path, err := exec.LookPath(program)
	if err != nil {
		return "", fmt.Errorf("%s does not name a server program: %w", variable, err)
	}
	return filepath.Abs(path)
}

// Find is like [LookPath], but skips the test if no program is installed, or fails it in CI. Under "go test -short", it
// always skips the test.
func Find(t testing.TB, programs ...string) string {
	t.Helper()
	tier.Long(t)
	path, err := LookPath(programs...)
	Check(t, err)
	return path
}

// Selected is like [Locate], but returns "" if the variable is empty, and fails the test on an error. Under
// "go test -short", it skips the test, which is about to start a server.
func Selected(t testing.TB, variable string) string {
	t.Helper()
	tier.Long(t)
	if os.Getenv(variable) == "" {
		return ""
	}
	path, err := Locate(variable)
	Check(t, err)
	return path
}

// RequireFile returns path if the file exists. Otherwise it skips the test, or fails it in CI.
func RequireFile(t testing.TB, path string) string {
	t.Helper()
	if _, err := os.Stat(path); err != nil {
		tier.Missing(t, err)
	}
	return path
}
