package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/ratelimit"
)

var rateExample = regexp.MustCompile("lockctl limit (?:set|take|run) [^\n`]*--rate (\\d+/\\w+)[^\n`]*")

// TestRateExamplesAllowTwoQuickRequests checks that no example in the docs or help rejects a second request shortly
// after the first, as a rate of 5/m with the default burst would.
func TestRateExamplesAllowTwoQuickRequests(t *testing.T) {
	t.Parallel()
	pages := []string{"../../../README.md", "limits/limit.go", "limits/limit_take.go"}
	for _, pattern := range []string{"*.md", "*/*.md", "*/*/*.md"} {
		found, err := filepath.Glob("../../../docs/" + pattern)
		require.NoError(t, err)
		pages = append(pages, found...)
	}
	examples := 0
	for _, page := range pages {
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
