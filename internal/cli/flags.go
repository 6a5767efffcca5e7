package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/internal/termtext"
)

// numberProblem is how the flag library says that a value is no number.
var numberProblem = regexp.MustCompile(`strconv\.Parse(Int|Uint): parsing ".*": (invalid syntax|value out of range)`)

// flagProblem is an error of the flag library in the words of people.
func flagProblem(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 { // the flag belongs to an unknown command
		return unknownCommand(cmd, args[0])
	}
	if invalid := (*pflag.InvalidValueError)(nil); errors.As(err, &invalid) {
		flag, value := "--"+invalid.GetFlag().Name, invalid.GetValue()
		switch invalid.GetFlag().Value.Type() {
		case "duration":
			if value == "" || strings.ContainsAny(value, " \t\n") {
				value = fmt.Sprintf("%q", value)
			}
			return usageError("%s %s: %s", flag, value, backendurl.DurationProblem(invalid.GetValue()))
		case "bool":
			return usageError("%s=%s: expected true or false", flag, value)
		}
	}
	text := numberProblem.ReplaceAllStringFunc(err.Error(), func(problem string) string {
		if strings.HasSuffix(problem, "syntax") {
			return "not an integer"
		}
		return "out of range"
	})
	text += flagAdvice(cmd, err)
	// A second argument may be the start of a command to run, as in "hold x ls -l".
	if errors.As(err, new(*pflag.NotExistError)) && strings.Contains(cmd.Use, "-- CMD") && cmd.Flags().NArg() > 1 {
		text += `; if the flag belongs to your command, put "--" before the command`
	}
	return usageError("%s; see %s --help", termtext.Escape(text), cmd.CommandPath())
}

// flagAdvice returns a clause that names the equivalent of an unknown flag that other tools have, or "".
func flagAdvice(cmd *cobra.Command, err error) string {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return ""
	}
	switch name := unknown.GetSpecifiedName(); {
	case (name == "force" || name == "f" || name == "y") && cmd.Flags().Lookup("yes") != nil:
		return "; use --yes to skip the confirmation prompt"
	case name == "wait" && cmd.Flags().Lookup("timeout") != nil:
		return "; use --timeout DURATION to limit the wait"
	}
	return ""
}
