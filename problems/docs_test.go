package problems

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/input/parse"
)

const docsPage = "../docs/reference/problems.md"

// TestDocsTable checks the documented table against the default rules. With UPDATE=1, it rewrites the table.
func TestDocsTable(t *testing.T) {
	t.Parallel()
	const head, end = "|---|---|---|---|---|\n", "<!-- end of the table -->"
	data, err := os.ReadFile(docsPage)
	require.NoError(t, err)
	before, rest, found := strings.Cut(string(data), head)
	require.True(t, found)
	table, after, found := strings.Cut(rest, end)
	require.True(t, found)
	want := ""
	for _, r := range Defaults() {
		threshold := parse.FormatDuration(r.LongerThan)
		switch r.When {
		case DeadLetters:
			threshold = fmt.Sprint(r.AtLeast)
		case Lost, Deadlock, JobSkipped, NearlyFull, MalformedFreeze:
			threshold = ""
		}
		want += fmt.Sprintf("| `%s` | `%s` | %s | %s | %s |\n", r.ID, string(r.When), r.When.About(), threshold, r.Severity)
	}
	if os.Getenv("UPDATE") != "" {
		require.NoError(t, os.WriteFile(docsPage, []byte(before+head+want+end+after), 0o644))
		return
	}
	require.Equal(t, want, table, "run: UPDATE=1 go test ./problems -run TestDocsTable")
}

func TestDocsExamplesParse(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile(docsPage)
	require.NoError(t, err)
	blocks := strings.Split(string(data), "```yaml\n")
	require.Greater(t, len(blocks), 1)
	for _, block := range blocks[1:] {
		text, _, _ := strings.Cut(block, "```")
		_, err := Read("example", []byte(text))
		require.NoError(t, err)
	}
}
