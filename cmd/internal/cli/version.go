package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func newVersionCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  nameArgs(0, 0),
		RunE: func(*cobra.Command, []string) error {
			return writeResult(env, versionLine(), map[string]string{"version": version(), "go": runtime.Version()})
		},
	}
}

func versionLine() string { return fmt.Sprintf("lockctl %s (%s)", version(), runtime.Version()) }

// released is the version of a release build. It is set by the linker.
var released string

// version returns the release version, the module version or the VCS revision, whichever is available first.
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
