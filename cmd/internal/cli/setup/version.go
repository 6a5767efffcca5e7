package setup

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// NewVersionCommand returns "lockctl version".
func NewVersionCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  cmdline.NameArgs(0, 0),
		RunE: func(*cobra.Command, []string) error {
			return cmdrun.WriteResult(env, VersionLine(), versionJSON{Go: runtime.Version(), Version: cmdutil.Version()})
		},
	}
}

// VersionLine returns the text that "lockctl version" prints.
func VersionLine() string {
	return fmt.Sprintf("lockctl %s (%s)", cmdutil.Version(), runtime.Version())
}

// versionJSON is the JSON output of "lockctl version".
type versionJSON struct {
	Go      string `json:"go"`      // the version of Go that built lockctl
	Version string `json:"version"` // the version of lockctl
}
