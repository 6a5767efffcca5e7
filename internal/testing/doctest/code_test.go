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

// TestCode holds the code that the manual shows to that of the examples, which tests run. Tables of databases
// are compared where they are made.
func TestCode(t *testing.T) {
	t.Parallel()
	code := examples(t)
	for _, file := range manual(t) {
		if strings.HasPrefix(file, "docs/reference/stores/") {
			continue
		}
		p := readPage(t, filepath.Join(checkout, file))
		for _, text := range append(p.blocks("go"), p.blocks("sql")...) {
			require.True(t, strings.Contains(code, strings.TrimSpace(normalized(text))),
				"%s shows what no example has:\n%s", file, text)
		}
	}
}

// examples is the text of all examples, without its indentation.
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
