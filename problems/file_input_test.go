package problems

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// readRule reads a file that sets one field of a default rule.
func readRule(t *testing.T, id, field string) (Rule, []string) {
	t.Helper()
	c, err := Read("rules.yml", []byte("rules:\n  "+id+":\n    "+field))
	require.NoError(t, err, field)
	return c.Rules[slices.IndexFunc(c.Rules, func(r Rule) bool { return r.ID == id })], c.Warnings
}

func TestReadLists(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][]string{
		"deploy/, jobs/":            {"deploy/", "jobs/"},
		"|\n      a\n      b\n":     {"a", "b"},
		"deploy/,jobs/,":            {"deploy/", "jobs/"},
		"[deploy/, jobs/]":          {"deploy/", "jobs/"},
		"\n      - a\n      - b, c": {"a", "b", "c"},
		`"a, b"`:                    {"a, b"},
		`['a b', c]`:                {"a b", "c"},
	} {
		rule, warnings := readRule(t, "lock-held", "names: "+text)
		require.Equal(t, want, rule.Names, text)
		require.Empty(t, warnings, text)

		again, err := Read("rules.yml", []byte(Format([]Rule{rule})))
		require.NoError(t, err)
		require.Contains(t, again.Rules, rule, "the printed rule must mean the same")
	}
}

func TestReadWarnsAboutMissingCommas(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"deploy/ jobs/", "[deploy/ jobs/]", "deploy/; jobs/", "deploy/\n      jobs/", ">\n      a\n      b\n"} {
		_, warnings := readRule(t, "lock-held", "names: "+text)
		require.Len(t, warnings, 1, text)
		require.Regexp(t, `^rules.yml:3: ".*" is read as one item: separate items with commas`, warnings[0])
	}
}

func TestReadThresholds(t *testing.T) {
	t.Parallel()
	rule, _ := readRule(t, "lock-held", "longer-than: 15 min")
	require.Equal(t, 15*time.Minute, rule.LongerThan)
	rule, _ = readRule(t, "dead-letters", "at-least: 010")
	require.Equal(t, 10, rule.AtLeast, "YAML 1.1 would read this as octal")
	_, err := Read("rules.yml", []byte("rules: {dead-letters: {at-least: 1.000}}"))
	require.ErrorContains(t, err, "expected a positive integer")
}
