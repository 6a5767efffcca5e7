package doctest_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestSnippetsComeFromExamples checks that each Go and SQL snippet in the docs appears in an example, which other
// tests run. It skips the pages of the stores and permissions, whose statements are checked by the drivers' tests.
func TestSnippetsComeFromExamples(t *testing.T) {
	t.Parallel()
	code := examples(t)
	for _, file := range docPages(t) {
		if strings.HasPrefix(file, "docs/reference/stores/") || file == "docs/reference/permissions.md" {
			continue
		}
		p := readPage(t, filepath.Join(checkout, file))
		for _, text := range append(p.blocks("go"), p.blocks("sql")...) {
			require.True(t, strings.Contains(code, strings.TrimSpace(normalized(text))),
				"%s has a snippet that appears in no example:\n%s", file, text)
		}
	}
}

// examples returns the normalized source of all examples.
func examples(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	require.NoError(t, fs.WalkDir(os.DirFS(checkout), ".", func(file string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(file, ".go") ||
			!strings.HasPrefix(file, "examples/") && !strings.HasSuffix(file, "example_test.go") {
			return err
		}
		data, err := os.ReadFile(filepath.Join(checkout, file))
		all.WriteString(normalized(string(data)))
		return err
	}))
	return all.String()
}

// sqlComment matches comments that a page may reword. Some schemas are exported constants, which must not change.
var sqlComment = regexp.MustCompile(` -- .*`)

// normalized removes indentation and SQL comments.
func normalized(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		out.WriteString(sqlComment.ReplaceAllString(strings.TrimLeft(line, "\t"), ""))
	}
	return out.String()
}
