package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/output"
)

func newVersionCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  nameArgs(0, 0),
		RunE: func(*cobra.Command, []string) error {
			if env.JSON() {
				return output.WriteJSON(env, map[string]string{"version": version(), "go": goVersion()})
			}
			return writeVersion(env)
		},
	}
}

func writeVersion(env *cmdutil.Env) error {
	_, err := fmt.Fprintf(env.Stdout, "lockctl %s (%s)\n", version(), goVersion())
	return err
}

// released is the version of a release, which the linker sets.
var released string

// version is that of the release, of the module, or of the checkout that it was built from.
func version() string {
	if released != "" {
		return released
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	revision := "devel"
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			revision = s.Value[:min(12, len(s.Value))]
		case s.Key == "vcs.modified" && s.Value == "true":
			revision += "+changes"
		}
	}
	return revision
}

func goVersion() string { return runtime.Version() }
