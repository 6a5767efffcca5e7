package help

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/internal/input/parse"
)

// advancedKey is the flag annotation that MarkAdvanced sets.
const advancedKey = "lockctl_rare"

// MarkAdvanced moves rarely used flags to the "Advanced flags" section of the command's help.
func MarkAdvanced(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		flag := flags.Lookup(name)
		flag.Annotations = map[string][]string{advancedKey: nil}
	}
}

// placeholderKey is the flag annotation that holds the placeholder for the flag's value, such as DURATION.
const placeholderKey = "lockctl_placeholder"

// Placeholder returns the name of a flag's value, or "" if the flag takes none. Call it after DescribeFlags.
func Placeholder(flag *pflag.Flag) string { return strings.Join(flag.Annotations[placeholderKey], "") }

// EachFlag calls visit for the flags of cmd and of all its subcommands. It may visit a flag more than once.
func EachFlag(cmd *cobra.Command, visit func(*pflag.Flag)) {
	cmd.Flags().VisitAll(visit)
	cmd.PersistentFlags().VisitAll(visit)
	for _, sub := range cmd.Commands() {
		EachFlag(sub, visit)
	}
}

// describeFlag turns a flag's usage into the description that help, man pages and shell completion show. It moves
// the placeholder to an annotation and appends the default value.
func describeFlag(flag *pflag.Flag) {
	placeholder, text := splitUsage(flag.Usage)
	if placeholder == "" {
		return
	}
	if !slices.Contains([]string{"", "0", "0s", "[]"}, flag.DefValue) && !strings.Contains(text, "(default: ") {
		value := flag.DefValue
		if d, err := time.ParseDuration(value); err == nil {
			value = parse.FormatDuration(d)
		}
		text += " (default: " + value + ")"
	}
	if flag.Annotations == nil {
		flag.Annotations = map[string][]string{}
	}
	flag.Usage, flag.Annotations[placeholderKey] = text, []string{placeholder}
}

// splitUsage returns the backquoted placeholder in a flag's usage, and the description. A leading "`TEXT`: " only
// names the placeholder. Anywhere else, the placeholder is also a word of the description, in normal case.
func splitUsage(usage string) (placeholder, text string) {
	before, rest, _ := strings.Cut(usage, "`")
	placeholder, after, found := strings.Cut(rest, "`")
	switch {
	case !found:
		return "", usage
	case before == "" && strings.HasPrefix(after, ": "):
		return placeholder, strings.TrimPrefix(after, ": ")
	case placeholder == "URL", placeholder == "ID":
		return placeholder, before + placeholder + after
	}
	return placeholder, before + strings.ToLower(placeholder) + after
}

// A placeholderValue stands in for a flag's value in documentation. pflag prints its type after the flag's name.
type placeholderValue string

func (placeholderValue) String() string   { return "" }
func (placeholderValue) Set(string) error { return nil }

func (p placeholderValue) Type() string { return string(p) }

// flagUsages formats flags for a command's help.
func flagUsages(flags *pflag.FlagSet) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(flag *pflag.Flag) {
		copied := *flag
		if placeholder, ok := flag.Annotations[placeholderKey]; ok {
			copied.Value, copied.DefValue = placeholderValue(placeholder[0]), "" // the description has the default
		}
		shown.AddFlag(&copied)
	})
	return shown.FlagUsagesWrapped(Width)
}

// forManPage makes a man page show the flag as --name=PLACEHOLDER. cobra prints the default value in that position.
func forManPage(flag *pflag.Flag) {
	if placeholder, ok := flag.Annotations[placeholderKey]; ok {
		flag.Value, flag.DefValue = placeholderValue(placeholder[0]), placeholder[0]
	}
}

// DescribeFlags prepares the descriptions of all flags in a command tree. Call it once the tree is complete.
func DescribeFlags(root *cobra.Command) { EachFlag(root, describeFlag) }

// PrepareManPages makes man pages show the flags' placeholders. The commands cannot be run afterward.
func PrepareManPages(root *cobra.Command) { EachFlag(root, forManPage) }
