package cmdline

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/input/parse"
)

// A splitValue is a flag's value that seems to continue in the next arguments because it lacks quotes, as in
// --timeout 1h 30m.
type splitValue struct {
	flag  *pflag.Flag
	words []string // at least two
}

// isRange reports whether the words are a range of durations, which no script uses as names on purpose.
func (s splitValue) isRange() bool {
	return takesDuration(s.flag) && isDurationRange(strings.Join(s.words, " ")) && !isDurationRange(s.words[0])
}

func (s splitValue) String() string {
	whole := strings.Join(s.words, " ")
	switch {
	case !s.isRange():
		return fmt.Sprintf("%q is not part of --%s; if it should be, write --%[2]s %q", strings.Join(s.words[1:], " "), s.flag.Name, whole)
	case s.flag.Value.Type() == ttlType:
		return fmt.Sprintf("--%s %s: write a range with two dots and no spaces, as in 5s..60s", s.flag.Name, whole)
	}
	return fmt.Sprintf("--%s takes one duration, not the range %q", s.flag.Name, whole)
}

// CheckSplitValues keeps the rest of an unquoted value from becoming a name, which would also shorten a duration such as --for.
func CheckSplitValues(env *cmdutil.Env, cmd *cobra.Command) error {
	switch split := splitValues(cmd, env.Args); {
	case len(split) == 0:
		return nil
	case split[0].isRange():
		return cmdutil.UsageErrorf("%v", split[0])
	default:
		return cmdutil.UsageErrorf("%v, and otherwise put the names before the flag", split[0])
	}
}

// ExplainSplitValues makes a complete command tree report the missing quotes if they cause an invalid value or a surplus
// argument, as in --for 1 hour.
func ExplainSplitValues(env *cmdutil.Env, cmd *cobra.Command) {
	for _, child := range cmd.Commands() {
		ExplainSplitValues(env, child)
	}
	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			err := check(cmd, args)
			if err == nil {
				return nil
			}
			if split := splitValues(cmd, env.Args); len(split) > 0 {
				return cmdutil.UsageErrorf("%v", split[0])
			}
			return err
		}
	}
	explain := cmd.FlagErrorFunc()
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		for _, s := range splitValues(cmd, env.Args) {
			if s.flag.Value.Set(s.words[0]) != nil {
				return cmdutil.UsageErrorf("%v", s)
			}
		}
		return explain(cmd, err)
	})
}

// splitValues returns the split values in a command line, each with as many words as fit.
func splitValues(cmd *cobra.Command, args []string) (split []splitValue) {
	const maxWords = 8
	for i, arg := range args {
		if arg == "--" {
			break
		}
		name, isFlag := strings.CutPrefix(arg, "--")
		name, value, inline := strings.Cut(name, "=")
		flag := cmd.Flags().Lookup(name)
		if !isFlag || flag == nil {
			continue
		}
		words := args[i+1:]
		if inline {
			words = append([]string{value}, words...)
		}
		for n := min(len(words), maxWords); n > 1; n-- {
			if !slices.ContainsFunc(words[:n], endsValue) && isOneValue(cmd, flag, words[:n]) {
				split = append(split, splitValue{flag, words[:n]})
				break
			}
		}
	}
	return split
}

func endsValue(arg string) bool { return arg == "" || arg[0] == '-' && arg != "-" }

// isOneValue reports whether several words make sense as a single value of a flag.
func isOneValue(cmd *cobra.Command, flag *pflag.Flag, words []string) bool {
	switch joined := strings.Join(words, " "); {
	case takesDuration(flag):
		_, err := parse.Duration(joined)
		return err == nil || isDurationRange(joined)
	case flag.Name == "since", flag.Name == "until":
		_, err := parse.Time(joined, time.Now())
		_, futureErr := parse.Deadline(joined, time.Now())
		return err == nil || futureErr == nil
	case flag.Name == "label", flag.Name == "override-freeze", flag.Name == "rollback": // any text is valid, but names rarely surround a flag
		return takesSeveralNames(cmd) && words[1] != cmd.Flags().Arg(0)
	}
	return flag.Name == "kind" && len(words) == 2 && strings.HasSuffix(words[0], ",")
}

func takesDuration(flag *pflag.Flag) bool {
	return flag.Value.Type() == "duration" || flag.Value.Type() == ttlType
}

// isDurationRange is stricter than [parse.IsRange]: it requires both ends, so that a valid value followed by a name such as
// "../a" does not count.
func isDurationRange(text string) bool {
	for _, separator := range []string{"...", "..", "-", "–", "…", ",", "~", " to "} {
		if low, high, found := strings.Cut(text, separator); found {
			_, lowErr := parse.Duration(low)
			_, unitlessErr := parse.Duration(low + "s")
			_, err := parse.Duration(high)
			_, bareErr := parse.Int(strings.TrimSpace(high))
			return (lowErr == nil || unitlessErr == nil) && (err == nil || bareErr == nil)
		}
	}
	return false
}
