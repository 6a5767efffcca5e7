package doctest_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/backendurl"
)

// testReadme runs the README's programs, and each of its lines that TestDocs has not run.
func testReadme(t *testing.T, user shell, p page, lines []string, server string) {
	take(t, &lines, "make test") // this is part of it
	clone := take(t, &lines, "git clone")
	require.Contains(t, clone, "https://"+published.Path+" ") // where Go looks for it too
	path := take(t, &lines, "export PATH=")
	require.Regexp(t, `/bin\n$`, user.run(t, path+`; printf '%s\n' "$PATH" | tr : '\n' | tail -n 1`))
	get := take(t, &lines, "go get")
	export := take(t, &lines, "export LOCKCTL_BACKEND=")

	t.Run("services", func(t *testing.T) {
		_, err := backendurl.Parse(user.run(t, export+`; printf %s "$LOCKCTL_BACKEND"`), "zk", "2181")
		require.NoError(t, err)
	})
	t.Run("programs", func(t *testing.T) { testPrograms(t, p.blocks("go"), get, server) })
	t.Run("sample", func(t *testing.T) {
		line := take(t, &lines, "lockctl hold jobs/daily -- lockctl ls")
		require.Equal(t, shape(p.blocks("")[0]), shape(user.run(t, line)))
	})
	for _, line := range lines {
		t.Run(line, func(t *testing.T) { testBlock(t, user, line) })
	}
}

// shape is a table without what differs from one run to the next.
func shape(table string) string {
	table = regexp.MustCompile(`\d+(\.\d+)?m?s?|@\S+`).ReplaceAllString(table, "…")
	return strings.Join(strings.Fields(table), " ")
}
