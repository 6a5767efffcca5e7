// Package compat tests what an upgrade preserves; see docs/reference/compatibility.md.
//
//   - The working tree reads and uses all data that a release has stored (stored_test.go, history_test.go and
//     console_test.go). The release always exits first, and never reads the working tree's data.
//   - The latest release and the working tree exclude each other on a lock (exclusion_test.go).
//   - The latest release's documented programs work, after the changelog's upgrade steps (programs_test.go).
package compat_test

import (
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"golang.org/x/mod/semver"
)

// checkout is the root of the working tree.
const checkout = "../../.."

// A release is a row in the table of versions.
type release struct{ version, commit string }

// never is the first version of a feature that no release has.
const never = ""

// since reports whether the release is the given version or a later one.
func (r release) since(version string) bool {
	return version != never && semver.Compare(r.version, version) >= 0
}

var (
	releases []release // oldest first
	latest   release
	binDir   string // contains the programs that the tests have built so far
)

func TestMain(m *testing.M) {
	table := must(os.ReadFile(filepath.Join(checkout, "docs/reference/compatibility.md")))
	for _, row := range regexp.MustCompile("(?m)^\\| \\[?(v[\\d.]+)\\S* \\| `(\\w+)` \\|").FindAllStringSubmatch(string(table), -1) {
		releases = append(releases, release{row[1], row[2]})
	}
	slices.Reverse(releases)
	latest = releases[len(releases)-1]
	binDir = must(os.MkdirTemp("", "compat"))
	for _, variable := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} { // the emulator accepts any
		if err := os.Setenv(variable, "test"); err != nil {
			log.Fatal(err)
		}
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		_ = os.RemoveAll(binDir)
		os.Exit(code)
	}))
}

// eachRelease runs a subtest for each release since the given version, with the release's writer. "make test-compat" skips
// the names with the prefix "earlier-".
func eachRelease(t *testing.T, first string, test func(t *testing.T, r release, writer string)) {
	for _, r := range releases {
		name := r.version
		if r != latest {
			name = "earlier-" + name
		}
		if r.since(first) {
			t.Run(name, func(t *testing.T) { test(t, r, r.buildWriter(t)) })
		}
	}
}

// TestEveryReleaseIsListed keeps an edit of the table of versions from dropping a release from the other tests.
func TestEveryReleaseIsListed(t *testing.T) {
	var versions, listed []string
	for _, heading := range regexp.MustCompile(`(?m)^## (.*)`).FindAllStringSubmatch(readFile(t, checkout, "CHANGELOG.md"), -1) {
		versions = append(versions, heading[1])
	}
	for _, r := range slices.Backward(releases) {
		listed = append(listed, r.version)
	}
	require.Equal(t, versions[1:], listed, "every version in the changelog but the first is released")
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return string(text)
}

// must is for calls that cannot fail in a working checkout, such as a constructor with valid arguments.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}
