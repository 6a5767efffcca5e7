package doctest_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

const tutorial = "docs/tutorial.md"

// testTutorial follows the tutorial step by step, and compares each command's output with the sample after it.
func testTutorial(t *testing.T, user shell, p, readme page) {
	// TestDocs has already run the setup commands from the README.
	for _, line := range p[:1].commands() {
		if line != "lockctl dev" {
			require.Contains(t, readme.commands(), line)
		}
	}
	var holder *job
	var output string
	for _, b := range p[1:] {
		switch {
		case b.language == "":
			require.Equal(t, normalizeTable(b.text), normalizeTable(output))
		case strings.Contains(b.text, "sleep 600"): // the reader leaves this running
			holder = user.start(t, b.text)
			testwait.Eventually(t, "the holder", func() bool { return strings.Contains(user.run(t, "lockctl ls"), "held by sleep") })
		default:
			output = user.run(t, "set -e\n"+b.text)
		}
	}
	require.NotNil(t, holder)
	testwait.Await(t, holder.done, "the exit of the broken holder")
	require.Equal(t, 76, holder.cmd.ProcessState.ExitCode())
	require.Regexp(t, `broken by .*stuck deploy`, holder.output.String())
}
