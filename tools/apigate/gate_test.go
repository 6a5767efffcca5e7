package main

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// released is a small module. The files are named by their packages.
var released = map[string]string{
	"lock": `import "example.com/m/internal/state"
		type Options struct{ TTL int }
		type Store interface{ Get() }
		type Status struct{ Holders []*state.Holder }
		func Dial(url string) {}`,
	"queue":          `func Put() {}`,
	"internal/state": `type Holder struct{ PID int }; type Hidden struct{ A int }; func Helper() {}`,
}

const incomparable = "./lock.Options: old is comparable, new is not"

func TestGate(t *testing.T) {
	// checkout.sh gets a cache directory of its own, and Go keeps its build cache.
	buildCache, err := exec.Command("go", "env", "GOCACHE").Output()
	check(t, err)
	t.Setenv("GOCACHE", strings.TrimSpace(string(buildCache)))
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	checkout, err := filepath.Abs("../checkout.sh")
	check(t, err)
	for name, c := range map[string]struct {
		file, old, new string // an edit after the release; without old, the package is removed
		accepted       string
		fails          string // a part of the output; "" if the gate must pass
	}{
		"Unchanged":        {},
		"AddedField":       {"lock", "TTL int", "TTL, Poll int", "", ""},
		"InternalFunction": {"internal/state", "Helper()", "Helper(int)", "", ""},
		"InternalType":     {"internal/state", "A int", "B int", "", ""},
		"Accepted":         {"lock", "TTL int", "TTL int; Warn func()", incomparable, ""},

		"Incomparable":    {"lock", "TTL int", "TTL int; Warn func()", "", "unexpected change: " + incomparable},
		"InterfaceMethod": {"lock", "Get()", "Get(); Set()", "", "unexpected change: ./lock.Store.Set: added"},
		"Signature":       {"lock", "url string", "url string, ttl int", "", "unexpected change: ./lock.Dial: changed"},
		"RemovedPackage":  {"queue", "", "", "", "unexpected change: package queue: removed"},
		"ExposedType":     {"internal/state", "PID int", "PID string", "", "unexpected change: ./internal/state.Holder.PID: changed"},
		"BesideAccepted":  {"lock", "TTL int", "Warn func()", incomparable, "unexpected change: ./lock.Options.TTL: removed"},
		"StaleEntry":      {"", "", "", incomparable, "stale entry: " + incomparable},
		"DoesNotCompile":  {"lock", "TTL int", "TTL missing", "", "undefined: missing"},
		"MissingCommit":   {"", "", "", "release 0123456", "git fetch --unshallow"},
	} {
		t.Run(name, func(t *testing.T) {
			root := repository(t)
			if c.old != "" {
				files := maps.Clone(released)
				files[c.file] = strings.Replace(files[c.file], c.old, c.new, 1)
				writePackages(t, root, files)
			} else if c.file != "" {
				check(t, os.RemoveAll(filepath.Join(root, c.file)))
			}
			write(t, root, releasesFile, "# a comment\nrelease HEAD\n"+c.accepted)

			var out strings.Builder
			err := gate{root: root, checkout: checkout}.run(t.Context(), &out)
			result := errors.Join(errors.New(out.String()), err).Error()
			if (err != nil) != (c.fails != "") || !strings.Contains(result, c.fails) {
				t.Fatalf("got:\n%s\nwant failure: %q", result, c.fails)
			}
		})
	}
}

// repository returns a Git repository whose only commit contains the released module.
func repository(t *testing.T) string {
	root := t.TempDir()
	write(t, root, "go.mod", "module example.com/m\ngo 1.26\n")
	writePackages(t, root, released)
	cmd := exec.Command("sh", "-c", "git init -q && git add . && git commit -q -m release")
	cmd.Dir = root
	// With fixed dates, all cases have the same commit and share its build.
	cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull)
	for _, role := range []string{"GIT_AUTHOR", "GIT_COMMITTER"} {
		cmd.Env = append(cmd.Env, role+"_NAME=test", role+"_EMAIL=test@example.com", role+"_DATE=2026-01-01T00:00:00Z")
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return root
}

func writePackages(t *testing.T, root string, files map[string]string) {
	for dir, text := range files {
		write(t, root, dir+"/api.go", "package "+filepath.Base(dir)+"\n"+text)
	}
}

func write(t *testing.T, root, name, text string) {
	path := filepath.Join(root, name)
	check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(t, os.WriteFile(path, []byte(text), 0o600))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
