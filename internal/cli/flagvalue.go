package cli

import (
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/help"
	"github.com/lockctl/lockctl/internal/parse"
)

// A parsedValue reads a flag with package parse, and passes the canonical form on to pflag. By itself, pflag refuses
// "2d" and reads "010" as 8.
type parsedValue struct {
	pflag.Value
	canonical func(text string) (string, error)
}

// Set implements [pflag.Value].
func (v parsedValue) Set(text string) error {
	text, err := v.canonical(text)
	if err != nil {
		return err
	}
	return v.Value.Set(text)
}

// canonicalForms maps each type of pflag value to the function that rewrites a user's input for it.
var canonicalForms = map[string]func(string) (string, error){
	"duration": func(text string) (string, error) {
		d, err := parse.Duration(text)
		return d.String(), err
	},
	"int": func(text string) (string, error) {
		n, err := parse.Int(text)
		return strconv.Itoa(n), err
	},
	"int64": func(text string) (string, error) {
		n, err := parse.Int64(text)
		return strconv.FormatInt(n, 10), err
	},
	"bool": func(text string) (string, error) {
		b, err := parse.Bool(text)
		return strconv.FormatBool(b), err
	},
}

// notRepeatable lists the flags that look as if they could be repeated to add a value, although the last one wins.
var notRepeatable = []string{"cron", "prefix", "by", "rate"}

// A singleValue remembers the distinct values that a flag in notRepeatable was given.
type singleValue struct {
	pflag.Value
	given []string
}

// Set implements [pflag.Value].
func (v *singleValue) Set(text string) error {
	if !slices.Contains(v.given, text) {
		v.given = append(v.given, text)
	}
	return v.Value.Set(text)
}

// wrapFlagValues applies parsedValue and singleValue to the flags of a complete command tree.
func wrapFlagValues(root *cobra.Command) {
	help.EachFlag(root, func(flag *pflag.Flag) {
		switch flag.Value.(type) {
		case parsedValue, *singleValue: // already visited
			return
		}
		if canonical := canonicalForms[flag.Value.Type()]; canonical != nil {
			flag.Value = parsedValue{flag.Value, canonical}
		} else if slices.Contains(notRepeatable, flag.Name) {
			flag.Value = &singleValue{Value: flag.Value}
		}
	})
}

// warnAboutOverriddenFlags reports each flag in notRepeatable that lost a value to a later one.
func warnAboutOverriddenFlags(env *cmdutil.Env, flags *pflag.FlagSet) {
	flags.Visit(func(flag *pflag.Flag) {
		if v, ok := flag.Value.(*singleValue); ok && len(v.given) > 1 {
			env.Logf("warning: --%s takes one value, so only the last one, %q, applies", flag.Name, v.String())
		}
	})
}
