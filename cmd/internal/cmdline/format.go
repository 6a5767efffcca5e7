package cmdline

import (
	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// csvAnnotation marks the commands that support -o csv.
const csvAnnotation = "lockctl_csv"

// AllowCSV lets cmd accept -o csv.
func AllowCSV(cmd *cobra.Command) { cmd.Annotations = map[string]string{csvAnnotation: ""} }

// CheckOutput rejects an output format that cmd does not support.
func CheckOutput(env *cmdutil.Env, cmd *cobra.Command) error {
	_, supportsCSV := cmd.Annotations[csvAnnotation]
	switch {
	case env.Format == cmdutil.FormatText, env.Format == cmdutil.FormatJSON, env.Format == cmdutil.FormatCSV && supportsCSV:
		return nil
	case env.Format == cmdutil.FormatCSV:
		return cmdutil.UsageErrorf("-o csv is supported only by history and stats; use text or json")
	case supportsCSV:
		return cmdutil.UsageErrorf("unknown output format %q: expected text, json or csv", env.Format)
	}
	return cmdutil.UsageErrorf("unknown output format %q: expected text or json", env.Format)
}
