package cmdline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// CheckNames refuses the names among a command's arguments that are valid but usually a mistake, because the command would
// not exclude those that have the intended name. It accepts any name after "--", so that every stored object stays reachable.
func CheckNames(cmd *cobra.Command, args []string) error {
	if cmd.ArgsLenAtDash() == 0 {
		return nil
	}
	names := objectNames(cmd, args)
	for _, name := range names {
		if problem := nameProblem(name, takesSeveralNames(cmd), len(names) > 1); problem != "" {
			return cmdutil.UsageErrorf(`%s; to use this name anyway, put "--" before the names`, problem)
		}
	}
	return nil
}

// nameProblem describes the likely mistake in a name, or returns "". inList means that the command accepts several names, and
// hasOthers that it was given several.
func nameProblem(name string, inList, hasOthers bool) string {
	switch trimmed := strings.TrimSpace(name); {
	case trimmed != name:
		return fmt.Sprintf("the name %q has leading or trailing white space, so it is not the same as %q", name, trimmed)
	case hasOthers && name != "" && strings.Trim(name, `.,-–—…=+&\`) == "":
		return fmt.Sprintf("%q would be the name of a lock", name)
	case unexpanded().MatchString(name):
		return fmt.Sprintf("the name %q has an unexpanded variable", name)
	case strings.IndexAny(name, "–—") == 0:
		return fmt.Sprintf("%q starts with a typographic dash, but a flag starts with two hyphens", name)
	case inList && strings.Contains(name, ","):
		return fmt.Sprintf("%q would be one lock: separate several names with spaces", name)
	case hasOthers && (name == "true" || name == "false"):
		return fmt.Sprintf("%q would be the name of a lock: to give a flag this value, write --FLAG=%[1]s", name)
	}
	return ""
}

var (
	// unexpanded matches a variable of a shell, a template or cmd.exe.
	unexpanded = lazyregexp.New(`\$[{(A-Z_]|\{\{|%[A-Z_]{3,}%`)
	// dangling matches an ID that starts or ends with a separator, or has a dollar sign.
	dangling = lazyregexp.New(`^[_:.#]|[-_/:.#]$|\$`)
	// complete matches the IDs that do so by nature: the URL of a numbered build, and long random text in base64url.
	complete = lazyregexp.New(`://.*/\d+/$|^[-\w]*(\d[a-z]*[A-Z]|[A-Z][a-z]*\d)\w{5}[-\w]*$`)
)

func isBrokenID(id string) bool {
	return unexpanded().MatchString(id) || dangling().MatchString(id) && !complete().MatchString(id)
}

// CheckHoldID refuses an --id that lacks its variable part, because all runs would then share one hold. "release" accepts any
// ID, so that it can end a hold that another program has acquired.
func CheckHoldID(cmd *cobra.Command) error {
	id, _ := cmd.Flags().GetString("id") // most commands have no such flag
	if slices.Contains([]string{"acquire", "hold", "renew"}, CommandName(cmd)) && isBrokenID(strings.TrimSpace(id)) {
		return cmdutil.UsageErrorf("--id %q has an empty or unexpanded variable, so all runs would share the lock; "+
			"set the variable, and make the ID start and end with a letter or digit", id)
	}
	return nil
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
