package scripts_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// lint runs lint.sh in a new repository that contains the given files.
func lint(t *testing.T, files map[string]string) (output string, err error) {
	t.Helper()
	script, err := filepath.Abs("lint.sh")
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	if out, err := exec.Command("git", "init", root).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(script)
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestEveryToolReportsItsFault(t *testing.T) {
	t.Parallel()
	files, patterns := map[string]string{}, map[string]string{}
	for _, tc := range []struct{ name, text, want string }{
		{"new script.sh", "#!/bin/sh\nrm $1\n", "SC2086"},
		{".ci/no-extension", "#!/usr/bin/env bash\ncd nowhere\n", "SC2164"},
		{"testdata/unused.py", "import os\n", "F401"},
		{"untyped.py", "def f(x):\n    return x\n", "no-untyped-def"},
		{"python-program", "#!/usr/bin/python3\nx: int = ''\n", "assignment"},
		{"testdata/undefined.mjs", "missing();\n", "no-undef"},
		{"types.mjs", "export const f = (x) => x;\n", "TS7006"},
		{"deploy.prod", "#!/bin/sh\r\ntrue\r\n", "SC1017"},
		{"other.ts", "", "no linter covers"},
		{"other", "#!/bin/zsh\n", "no linter covers"},
		{"assets/page.js", "document.getElementById('a').remove();\n", "TS2531"},
	} {
		files[tc.name], patterns[tc.name] = tc.text, regexp.QuoteMeta(tc.name)+`(.*\n){0,2}.*`+tc.want
	}
	out, err := lint(t, files)
	if err == nil || !strings.Contains(out, "failed: ./other ./other.ts shellcheck flake8 mypy mypy eslint tsc tsc\n") {
		t.Errorf("lint.sh returned %v", err)
	}
	for name, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("the fault in %s was not reported", name)
		}
	}
	if t.Failed() {
		t.Log(out)
	}
}

func TestCorrectAndExemptScriptsPass(t *testing.T) {
	t.Parallel()
	out, err := lint(t, map[string]string{
		"tools/fuzz.sh":                        "#!/bin/sh\nrm $1\n",
		"testdata/untyped.py":                  "def f(x):\n    return x\n",
		"assets/page.js":                       "/* global helper */\ndocument.getElementById('a')?.append(helper(1));\n",
		"console/internal/ui/assets/markup.js": "function helper(untyped) { return undefinedName; }\n",
		"a/main.py":                            "print(1)\n",
		"b/main.py":                            "print(2)\n",
		"a/caller.sh":                          "#!/bin/sh\n. \"$(dirname \"$0\")/library.sh\"\n",
		"a/library.sh":                         "#!/bin/sh\n",
		"README":                               "Not a script.\n",
	})
	if err != nil || out != "" {
		t.Errorf("lint.sh returned %v, and printed:\n%s", err, out)
	}
}

func TestFailsOutsideRepository(t *testing.T) {
	t.Parallel()
	script, err := filepath.Abs("lint.sh")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(script)
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Environ(), "GIT_CEILING_DIRECTORIES="+filepath.Dir(cmd.Dir))
	if out, err := cmd.CombinedOutput(); err == nil {
		t.Errorf("lint.sh passed without a list of files, and printed:\n%s", out)
	}
}
