package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// WarnAboutNames warns about the names among a command's arguments that are valid, but usually a mistake. It refuses none,
// so that every stored object stays reachable.
func WarnAboutNames(env *cmdutil.Env, cmd *cobra.Command, args []string) {
	names := objectNames(cmd, args)
	for _, name := range names {
		switch trimmed := strings.TrimSpace(name); {
		case trimmed != name:
			env.Logf("warning: the name %q has leading or trailing white space, so it is not the same as %q", name, trimmed)
		case len(names) > 1 && name != "" && strings.Trim(name, `.,-–—…=+&\`) == "":
			env.Logf("warning: %q is taken as the name of a lock", name)
		case strings.IndexAny(name, "–—") == 0:
			env.Logf(`warning: %q starts with a typographic dash, so it is taken as a name; a flag starts with "--"`, name)
		case takesSeveralNames(cmd) && strings.Contains(name, ","):
			env.Logf("warning: %q is one lock; to hold several, separate their names with spaces", name)
		case len(names) > 1 && (name == "true" || name == "false"):
			env.Logf(`warning: %q is taken as the name of a lock; to give a flag this value, write --FLAG=%[1]s`, name)
		}
	}
}

// objectNames returns the arguments that name objects. It goes by the command's synopsis, so it covers new commands too.
func objectNames(cmd *cobra.Command, args []string) []string {
	_, synopsis, _ := strings.Cut(cmd.Use, " ")
	exact, _ := cmd.Flags().GetBool("exact") // turns the prefix of "lockctl watch" into a name
	switch {
	case len(args) == 0, strings.HasPrefix(CommandName(cmd), "context "):
		return nil
	case cmd.Flags().Changed("key") && takesSeveralNames(cmd), strings.HasPrefix(synopsis, "{KEY") && !cmd.Flags().Changed("id"):
		return nil
	case takesSeveralNames(cmd):
		names, dash := NormalizeDash(args, cmd.ArgsLenAtDash())
		if dash < 0 && CommandName(cmd) != "hold" { // no command follows
			return names
		}
		return names[:max(dash, 1)]
	case CommandName(cmd) == "job" && cmd.ArgsLenAtDash() < 0 && slices.Contains([]string{"pause", "resume", "run"}, args[0]):
		return args[len(args)-1:]
	case exact, strings.HasPrefix(strings.TrimPrefix(synopsis, "["), "NAME"):
		return args[:1]
	}
	return nil
}

func takesSeveralNames(cmd *cobra.Command) bool { return strings.Contains(cmd.Use, " NAME...") }
