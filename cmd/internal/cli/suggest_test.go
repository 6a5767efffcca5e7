package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func TestUnknownCommandSuggestions(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"run x -- true":              `unknown command "run"; use "lockctl hold NAME -- CMD"`,
		"run x --try -- true":        `unknown command "run"; use "lockctl hold NAME -- CMD"`,
		"-o json run --timeout 1s x": `unknown command "run"; use "lockctl hold NAME -- CMD"`,
		"run --help":                 `unknown command "run"; use "lockctl hold NAME -- CMD"`,
		"help run":                   `unknown command "run"; use "lockctl hold NAME -- CMD"`,
		"status":                     `"lockctl ls"`,
		"status x":                   `"lockctl show NAME"`,
		"unlock x":                   `"lockctl break NAME"`,
		"release x":                  `"lockctl ask NAME"`,
		"delete x":                   `"lockctl rm NAME"`,
		"remove x":                   `"lockctl rm NAME"`,
		"leader x":                   `"lockctl elect NAME --observe"`,
		"schedule":                   `"lockctl job NAME --cron`,
		"audit":                      `"lockctl history --audit"`,
		"logs":                       `"lockctl history"`,
		"serve":                      `"lockctl console"`,
		"UI":                         `"lockctl console"`,
		"hodl x":                     `did you mean "lockctl hold"?`,
		"HOLD x":                     `did you mean "lockctl hold"?`,
		"lokc x":                     `did you mean "lockctl hold"?`,
		"hist":                       `did you mean "lockctl history"?`,
		"semafore":                   `did you mean "lockctl semaphore"?`,
		"jobs":                       `did you mean "lockctl job"?`,
		"wait x":                     `did you mean "lockctl barrier wait" or "lockctl latch wait"?`,
		"queue push q x":             `"lockctl queue put"`,
		"queue takke q --ack":        `did you mean "lockctl queue take"?`,
		"limit delete x":             `did you mean "lockctl limit rm"?`,
		"frob":                       `unknown command "frob"; see lockctl --help`,
		"queue frob --help":          `unknown command "frob"; see lockctl queue --help`,
		"--nope":                     `unknown flag: --nope`,
		"lock list":                  `has no subcommands`,
		"lock acquire x -- true":     `use "lockctl hold acquire" for a lock named "acquire"`,
	} {
		code, out, stderr := run(t, nil, strings.Fields(line)...)
		assert.Equal(t, cmdutil.ExitUsage, code, line)
		assert.Empty(t, out, line)
		assert.Contains(t, stderr, want, line)
		assert.Equal(t, 1, strings.Count(stderr, "\n"), line)
	}
}

func TestAliasesShowTheSameHelp(t *testing.T) {
	t.Parallel()
	for alias, name := range map[string]string{
		"lock --help": "hold", "list --help": "ls", "queue list --help": "queue ls", "help lock": "hold",
	} {
		code, got, _ := run(t, nil, strings.Fields(alias)...)
		_, want, _ := run(t, nil, append(strings.Fields(name), "--help")...)
		require.Zero(t, code, alias)
		require.Equal(t, want, got, alias)
	}
	code, out, _ := run(t, nil, "--help", "hold")
	require.Zero(t, code)
	require.Contains(t, out, "lockctl hold NAME...")
}

// TestAdviceIsCurrent checks that no guess is a real command, and that advice names only real commands and flags.
func TestAdviceIsCurrent(t *testing.T) {
	t.Parallel()
	root := newRootCommand(&cmdutil.Env{}, nil)
	for path, all := range cmdline.CommandAdvice {
		for _, guess := range all {
			for word := range strings.FieldsSeq(guess.Words) {
				cmd, _, _ := root.Find(append(strings.Fields(path)[1:], word))
				assert.Equal(t, path, cmd.CommandPath(), word)
			}
			for _, call := range regexp.MustCompile(`"lockctl ([a-z ]*[a-z])([^"]*)"`).FindAllStringSubmatch(guess.Advice, -1) {
				cmd, _, _ := root.Find(strings.Fields(call[1]))
				assert.Equal(t, "lockctl "+call[1], cmd.CommandPath())
				for _, flag := range regexp.MustCompile(`--[a-z-]+`).FindAllString(call[2], -1) {
					assert.NotNil(t, cmd.Flags().Lookup(flag[2:]), call[0])
				}
			}
		}
	}
}

func TestFlagAdvice(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		"unknown flag: --force; use --yes to skip the confirmation prompt; see": {"break", "z", "--force"},
		"in -y; use --yes to skip the confirmation prompt; see":                 {"break", "z", "-y"},
		"unknown flag: --wait; use --timeout DURATION to limit the wait; see":   {"hold", "z", "--wait", "5s"},
		"unknown flag: --force; see":                                            {"rm", "z", "--force"},
	} {
		code, _, stderr := run(t, nil, args...)
		require.Equal(t, cmdutil.ExitUsage, code)
		require.Contains(t, stderr, want)
	}
}
