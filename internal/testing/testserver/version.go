package testserver

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

// ReportEnv is the environment variable for the file to which ReportVersion appends. "make versions" sets it.
const ReportEnv = "TEST_VERSION_REPORT"

// Selected returns the absolute path of the program that an environment variable selects, or "" if the variable is
// empty. If that program is missing, the test fails: a skip or a fallback would look like a pass on that version.
// Under "go test -short", Selected skips the test, which is about to start a server.
func Selected(t testing.TB, variable string) string {
	t.Helper()
	tier.Long(t)
	program := os.Getenv(variable)
	if program == "" {
		return ""
	}
	path, err := exec.LookPath(program)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		t.Fatalf("%s does not name a server program: %v", variable, err)
	}
	return path
}

// ReportVersion appends a line to the file that ReportEnv names, if any. query asks the running server for its product
// name and version, such as "MySQL 8.0.19". It is not called otherwise. An empty result is not reported.
func ReportVersion(t testing.TB, query func() (string, error)) {
	t.Helper()
	name := os.Getenv(ReportEnv)
	if name == "" {
		return
	}
	version, err := query()
	if err != nil {
		t.Fatalf("query the server's version: %v", err)
	}
	if version == "" {
		return
	}
	file, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	_, err = fmt.Fprintln(file, version)
	if err := errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
}
