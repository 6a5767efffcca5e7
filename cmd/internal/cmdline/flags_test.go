package cmdline_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/runner"
)

func TestParseRunArgsNamesAStrayArgument(t *testing.T) {
	parse := func(dash int, args ...string) error {
		return cmdline.ParseRunArgs(&runner.Options{}, "job NAME", "job", args, dash, func(string) bool { return false })
	}
	// As in: lockctl job reports --cron 0 3 * * * -- ./report.sh
	require.ErrorContains(t, parse(5, "reports", "3", "*", "*", "*", "./report.sh"), `unexpected argument "3" before "--"; put quotes around`)
	require.ErrorContains(t, parse(-1, "reports", "./report.sh"), `put "--" between the job name and the command`)
}
