package doctest_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

// testReadme runs the README's programs, and each of its lines that TestDocs has not run.
func testReadme(t *testing.T, user shell, p page, lines []string, server string) {
	cutLine(t, &lines, "make test") // would run this test recursively
	clone := cutLine(t, &lines, "git clone")
	require.Contains(t, clone, "https://"+published.Path+" ") // the repository URL matches the module path
	path := cutLine(t, &lines, "export PATH=")
	require.Regexp(t, `/bin\n$`, user.run(t, path+`; printf '%s\n' "$PATH" | tr : '\n' | tail -n 1`))
	get := cutLine(t, &lines, "go get")
	export := cutLine(t, &lines, "export LOCKCTL_BACKEND=")

	t.Run("services", func(t *testing.T) {
		_, err := backendurl.Parse(user.run(t, export+`; printf %s "$LOCKCTL_BACKEND"`), "zk", "2181")
		require.NoError(t, err)
	})
	t.Run("programs", func(t *testing.T) { testPrograms(t, p.blocks("go"), get, server) })
	t.Run("sample", func(t *testing.T) {
		line := cutLine(t, &lines, "lockctl hold jobs/daily -- lockctl ls")
		require.Equal(t, normalizeTable(p.blocks("")[0]), normalizeTable(user.run(t, line)))
	})
	for _, line := range lines {
		t.Run(line, func(t *testing.T) { testBlock(t, user, line) })
	}
}

// normalizeTable masks the parts of a table that vary between runs, and collapses whitespace.
func normalizeTable(table string) string {
	table = regexp.MustCompile(`\d+(\.\d+)?m?s?|@\S+`).ReplaceAllString(table, "…")
	return strings.Join(strings.Fields(table), " ")
}
