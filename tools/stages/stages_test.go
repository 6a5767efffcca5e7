package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const makefile = `
broken:
	@false
tests:
	@CI= GOFLAGS= go test -json -vet=off ./... >"$$TEST_EVENTS.json"
last:
	@echo the last target ran
`

const tests = `package store

import (
	"errors"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

func TestA(t *testing.T)        { tier.Missing(t, errors.New("no server")) }
func TestB(t *testing.T)        { tier.Unavailable(t, "no server") }
func TestByDesign(t *testing.T) { t.Skip("no such feature") }
func TestFault(t *testing.T)    { tier.NotInjected(t, "no request") }
func TestParent(t *testing.T) {
	t.Run("good", func(*testing.T) {})
	t.Run("bad", (*testing.T).Fail)
}
`

// newProject copies the real package tier, so that the test fails if its markers change.
func newProject(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	for _, dir := range []string{"internal/testing/tier", "internal/testing/simtime"} {
		if err := os.CopyFS(filepath.Join(root, dir), os.DirFS(filepath.Join("../..", dir))); err != nil {
			t.Fatal(err)
		}
	}
	writeFiles(t, root, map[string]string{
		"Makefile": makefile, "go.mod": "module github.com/lockctl/lockctl\ngo 1.26\n",
		"store/store_test.go": tests, "typo/typo_test.go": "package typo\nvar _ = undefined\n",
	})
	return root
}

func writeFiles(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRunReportsEveryFailure(t *testing.T) {
	root := newProject(t)
	var out strings.Builder
	if err := run(root, []string{"broken", "tests", "last"}, &out); err == nil || err.Error() != "failed: make broken, make tests" {
		t.Errorf("run returned %v", err)
	}
	for _, want := range []string{
		`the last target ran`,
		`broken +FAILED.*\n.*tests +FAILED.*\n.*last +ok\n`,
		`([1-9]\d*\.\d|0\.[1-9]) CPU-seconds  tests `,
		`Skipped on this machine:\n  no server \(2 in store\)\n\n`,
		`not injected:\n  no request \(1 in store\)\n\n`,
		`Failed:\n(  (store TestParent/bad|typo)\n){2}$`,
	} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("no match for %q in:\n%s", want, &out)
		}
	}

	out.Reset()
	if err := run(root, []string{"last"}, &out); err != nil || strings.Contains(out.String(), "store") {
		t.Errorf("a later run returned %v, and printed:\n%s", err, &out)
	}
}

func TestNestedRunKeepsEvents(t *testing.T) {
	root := newProject(t)
	earlier := filepath.Join(root, "bin", "test", "earlier")
	if err := os.MkdirAll(earlier, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv(eventsEnv, earlier)
	var out strings.Builder
	if err := run(root, []string{"last"}, &out); err != nil || strings.Contains(out.String(), "total") {
		t.Errorf("run returned %v, and printed:\n%s", err, &out)
	}
	if _, err := os.Stat(earlier); err != nil {
		t.Error(err)
	}
}
