package testserver

import (
	"errors"
	"fmt"
	"os"
	"testing"
)

// ReportEnv is the environment variable for the file to which ReportVersion appends. "make versions" sets it.
const ReportEnv = "TEST_VERSION_REPORT"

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
