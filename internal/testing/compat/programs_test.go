package compat_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

// TestDocumentedPrograms runs the latest release's own tests of its documentation, against the working tree. If it fails,
// restore the behavior, or add an upgrade step to the changelog; see upgradeSteps.
func TestDocumentedPrograms(t *testing.T) {
	tier.RealTime(t) // some programs wait for a lock to expire
	dir := copyRelease(t)
	gowork := workspace(t, dir, checkout)
	for _, suite := range []struct {
		name     string
		args     []string
		mustPass []string // "go test" succeeds even if it finds no tests
	}{
		{"Go", []string{"./examples/...", "./" + godocDir + "/..."}, []string{"TestSignUp", "ExampleMutex_Do"}},
		{"Shell", []string{"./internal/testing/doctest", "-run", "^TestDocs$"}, []string{"TestDocs/README.md", "TestDocs/docs/guides/ci.md"}},
		{
			"HTTP", []string{"./cmd/internal/proxytest", "-run", "^Test(HTTPGuideAsDocumented|ClientsSignalALoss|WaitersThatGiveUpLeaveTheQueue)$"},
			[]string{"TestHTTPGuideAsDocumented", "TestClientsSignalALoss", "TestWaitersThatGiveUpLeaveTheQueue"},
		},
	} {
		t.Run(suite.name, func(t *testing.T) {
			out := output(t, goCommand(dir, gowork, append([]string{"test", "-count=1", "-vet=off", "-ldflags=-s -w", "-parallel=8", "-v"}, suite.args...)...))
			for _, name := range suite.mustPass {
				require.Contains(t, out, "--- PASS: "+name+" ")
			}
		})
	}
}

const (
	module     = "github.com/lockctl/lockctl"
	copyModule = "example.com/released"
	// godocDir receives the examples of the package documentation, so that they are built without their packages' other tests.
	godocDir = "godoc"
)

var (
	godocExample = regexp.MustCompile(`^(election|job|k8s|problems|ratelimit|recipes|telemetry)/.*example_test\.go$`)
	// documentation matches the other files that users follow or copy, and the tests that quote them.
	documentation = regexp.MustCompile(`^(README\.md$|docs/.*\.md$|examples/|internal/testing/doctest/|cmd/internal/proxytest/)`)
	anyImport     = regexp.MustCompile(`(?m)^(import |\t)(\S+ )?"` + module)
	privateImport = regexp.MustCompile(`"` + module + `/(internal|examples)/`)
)

// copyRelease turns the latest release into a user's module, and applies the upgrade steps to it. Its examples import the
// working tree's packages, and its tests run the working tree's commands. The test helpers remain the release's own, so a
// change of private code cannot break them.
func copyRelease(t *testing.T) string {
	steps, err := upgradeSteps(readFile(t, checkout, "CHANGELOG.md"))
	require.NoError(t, err)
	tree, dir, edits := latest.source(t), t.TempDir(), harnessEdits(t)
	require.NoError(t, fs.WalkDir(os.DirFS(tree), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, isGodoc := readFile(t, tree, path), godocExample.MatchString(path)
		for i, pairs := 0, edits[path]; i < len(pairs); i += 2 {
			require.Contains(t, text, pairs[i], path)
			text = strings.ReplaceAll(text, pairs[i], pairs[i+1])
		}
		if isGodoc || documentation.MatchString(path) {
			text = applyEdits(text, steps)
		}
		if isGodoc || strings.HasPrefix(path, "examples/") {
			text = privateImport.ReplaceAllString(text, `"`+copyModule+"/$1/")
		} else if strings.HasSuffix(path, ".go") {
			text = anyImport.ReplaceAllString(text, `$1$2"`+copyModule)
		}
		if isGodoc {
			path = filepath.Join(godocDir, path)
		}
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, path)), 0o700))
		return os.WriteFile(filepath.Join(dir, path), []byte(text), must(entry.Info()).Mode())
	}))
	return dir
}

// harnessEdits returns, by file, pairs of old and new text that point the release's tests at the working tree.
func harnessEdits(t *testing.T) map[string][]string {
	_, current := buildCLIs(t)
	workingTree := strconv.Quote(must(filepath.Abs(checkout)))
	return map[string][]string{
		"go.mod": {"module " + module, "module " + copyModule},
		"internal/testing/doctest/doctest_test.go": {
			"dir: checkout", "dir: " + workingTree,
			"build(t, line)", `build(t, "go install ./cmd/...")`, // with go.mod, whose dependencies are in the build cache
		},
		"internal/testing/doctest/module_test.go": {"checkout", workingTree},
		"internal/testing/doctest/shell_test.go":  {"append(os.Environ(), s.env...)", `append(append(os.Environ(), "GOWORK=off"), s.env...)`},
		"cmd/internal/proxytest/deployment_test.go": {
			"must(os.Executable())", strconv.Quote(current),
			`"` + module + `/cmd/internal/cli"`, "",
			"os.Exit(cli.Main(context.Background(), cli.FromOS()))", "",
		},
	}
}
