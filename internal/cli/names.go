package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// lockNames returns the arguments of cmd that can name a lock, an election or a job.
func lockNames(cmd *cobra.Command, args []string) []string {
	if len(args) == 0 {
		return nil
	}
	switch commandName(cmd) {
	case "hold":
		names, dash := nameFirst(args, cmd.ArgsLenAtDash())
		return names[:max(dash, 1)]
	case "elect", "job", "ask", "break", "show", "history", "rm", "semaphore":
		return args[:1]
	case "watch":
		if exact, _ := cmd.Flags().GetBool("exact"); exact {
			return args[:1]
		}
	}
	return nil
}

// warnOfWhiteSpace warns about names that start or end with white space, which is usually a mistake.
func (a *app) warnOfWhiteSpace(names []string) {
	for _, name := range names {
		if trimmed := strings.TrimSpace(name); trimmed != name {
			a.say("warning: the name %q has leading or trailing white space, so it is not the same as %q", name, trimmed)
		}
	}
}

// hintAtPrefix explains an empty result if the prefix looks like a shell pattern. It reports whether it did.
func (a *app) hintAtPrefix(prefix string) bool {
	if !strings.ContainsAny(prefix, "*?") {
		return false
	}
	a.say("nothing matches %q: the argument is a prefix, not a pattern, so * and ? are not wildcards", prefix)
	return true
}
