package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/ratelimit"
)

var rateExample = regexp.MustCompile("lockctl limit (?:set|take|run) [^\n`]*--rate (\\d+/\\w+)[^\n`]*")

// TestExamplesOfRates reads the examples that people copy: with none is a second try, a moment after
// the first, refused, as it would be at 5/m with the default burst.
func TestExamplesOfRates(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../../docs/*.md")
	require.NoError(t, err)
	more, err := filepath.Glob("../../docs/*/*.md")
	require.NoError(t, err)
	deeper, err := filepath.Glob("../../docs/*/*/*.md")
	require.NoError(t, err)
	examples := 0
	for _, page := range append(slices.Concat(pages, more, deeper), "../../README.md", "limit.go", "limit_take.go") {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		for _, example := range rateExample.FindAllStringSubmatch(string(text), -1) {
			examples++
			rate, err := ratelimit.ParseRate(example[1])
			require.NoError(t, err, example[0])
			enough := float64(rate.Tokens)/rate.Per.Seconds() >= 2 ||
				rate.Tokens >= 2 && strings.HasPrefix(example[0], "lockctl limit take ") && !strings.Contains(example[0], "--policy bucket") // defaults to a window
			require.True(t, enough || strings.Contains(example[0], "--burst ") || strings.Contains(example[0], "--policy window"),
				"%s: %s", page, example[0])
		}
	}
	require.Greater(t, examples, 5)
}
