package compat_test

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The released commits, as listed in docs/reference/compatibility.md.
const (
	firstRelease  = "33a9585"  // v0.0.1
	secondRelease = "292d0c5"  // v0.0.2, the first with a history database
	thirdRelease  = "1f72a4b6" // v0.0.3, the first with recipes on SQL databases and Redis
	fourthRelease = "28c0d92a" // v0.1.0, the first with schema 2, Once records and detached holds on ZooKeeper
)

var releases = []string{firstRelease, secondRelease, thirdRelease, fourthRelease}

// peerTags has the build tags that exclude the parts of the peer for which a release has no API.
var peerTags = map[string]string{firstRelease: "firstrelease", secondRelease: "secondrelease", thirdRelease: "thirdrelease"}

// workingTree stands for the code in checkout, in place of a released commit.
const workingTree = "now"

const checkout = "../../.."

func TestEveryReleaseIsListedEverywhere(t *testing.T) {
	for file, pattern := range map[string]string{
		"tools/apigate/releases.txt":      `(?m)^release (\w+)$`,
		"docs/reference/compatibility.md": "(?m)^\\| \\[?v\\d.*? \\| `(\\w+)` \\|",
	} {
		text, err := os.ReadFile(filepath.Join(checkout, file))
		require.NoError(t, err)
		var listed []string
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
			listed = append(listed, match[1])
		}
		require.ElementsMatch(t, releases, listed, file)
	}
}

// TestReleasedExamplesStillPass runs the examples of the released commits, which users may have copied, against the
// current packages. It skips packages whose examples are unchanged, because their own tests run them. It is not
// parallel, so that it compiles before other tests start their servers.
func TestReleasedExamplesStillPass(t *testing.T) {
	for _, commit := range releases {
		t.Run(commit, func(t *testing.T) {
			tree := source(t, commit)
			replace, changed := map[string]string{}, map[string]bool{}
			require.NoError(t, fs.WalkDir(os.DirFS(tree), ".", func(path string, _ fs.DirEntry, err error) error {
				if err != nil || !strings.HasSuffix(path, "example_test.go") || strings.HasPrefix(path, "chaos/") {
					return err
				}
				then, now := filepath.Join(tree, path), filepath.Join(checkout, path)
				replace[now] = then
				if !sameContent(then, now) {
					changed["./"+filepath.Dir(path)] = true
				}
				return nil
			}))
			require.GreaterOrEqual(t, len(replace), 6)
			if len(changed) > 0 {
				args := []string{"test", "-vet=off", "-overlay", overlay(t, replace), "-run", "^Example"}
				command(t, checkout, "go", slices.AppendSeq(args, maps.Keys(changed))...)
			}
		})
	}
}

func sameContent(a, b string) bool {
	first, firstErr := os.ReadFile(a)
	second, secondErr := os.ReadFile(b)
	return firstErr == nil && secondErr == nil && bytes.Equal(first, second)
}

// overlay returns a file for the go command's -overlay flag, which replaces each key with its value.
func overlay(t *testing.T, replace map[string]string) string {
	t.Helper()
	absolute := func(path string) string {
		path, err := filepath.Abs(path)
		require.NoError(t, err)
		return path
	}
	paths := map[string]string{}
	for from, to := range replace {
		paths[absolute(from)] = absolute(to)
	}
	text, err := json.Marshal(map[string]any{"Replace": paths})
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "overlay.json")
	require.NoError(t, os.WriteFile(file, text, 0o600))
	return file
}

// command runs a program and returns its standard output.
func command(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s%s", out, &stderr)
	return string(out)
}
