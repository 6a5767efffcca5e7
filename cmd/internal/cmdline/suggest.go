package cmdline

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/spelling"
	"github.com/lockctl/lockctl/internal/text/termtext"
)

// Only exact synonyms are aliases. A word that could mean several things, or whose closest command is destructive,
// gets a suggestion and a usage error instead.

// CommandAdvice maps a parent command and the words that users may try under it to advice.
var CommandAdvice = map[string][]struct{ Words, Advice string }{
	"lockctl": {
		{"run exec", `use "lockctl hold NAME -- CMD" to run a command under a lock, or "lockctl job" to run it on a schedule`},
		{"take mutex flock trylock", `use "lockctl hold NAME -- CMD" to acquire a lock`},
		{"status state info", `use "lockctl ls" to list locks, "lockctl show NAME" to inspect one, or "lockctl problems" to check health`},
		{"unlock free", `a lock is released when its holder exits, or by "lockctl release KEY" after acquire; ` +
			`use "lockctl ask NAME" to request a release, or "lockctl break NAME" to force one`},
		{"kill steal force force-unlock revoke", `use "lockctl break NAME" to force the release of a lock`},
		{"delete del remove destroy clear", `use "lockctl rm NAME" to delete a stored object, or "lockctl break NAME" to force the release of a lock`},
		{"extend refresh", `"lockctl hold" renews its lock automatically; after acquire, use "lockctl renew KEY"`},
		{"leader election campaign observe", `use "lockctl elect NAME" to campaign, or "lockctl elect NAME --observe" to see the leader`},
		{"resign", `use "lockctl ask NAME" to ask the leader to resign`},
		{"schedule", `use "lockctl job NAME --cron EXPRESSION -- CMD" to run a command on a schedule`},
		{"crontab crond", `use "lockctl cron FILE" to run a crontab`},
		{"audit", `use "lockctl history --audit" to see the audit log`},
		{"log logs events tail", `use "lockctl history" for past events, or "lockctl watch" for live changes`},
		{"serve server start daemon", `use "lockctl console" to serve the web console, or "lockctl dev" to start a local backend`},
		{"ui web gui dashboard", `use "lockctl console" to serve the web console`},
		{"locks ps", `use "lockctl ls" to list locks`},
		{"describe inspect who", `use "lockctl show NAME" to inspect a lock or another object`},
		{"top monitor", `use "lockctl watch" to follow changes`},
		{"health check alerts", `use "lockctl problems" to check the locks, or "lockctl doctor" to check the backend`},
		{"rate rate-limit throttle", `use "lockctl limit" for rate limits`},
		{"enqueue push worker", `use "lockctl queue" for work queues`},
		{"put write", `use "lockctl set" to write a register, or "lockctl queue put" to add an item to a queue`},
		{"config ctx use use-context profile", `use "lockctl context" to manage named backends`},
		{"demo", `use "lockctl dev --demo" to start a local backend with sample activity`},
	},
	"lockctl queue": {
		{"add push enqueue send", `use "lockctl queue put" to add an item`},
		{"get pop dequeue claim work worker run", `use "lockctl queue take" to process an item`},
		{"retry", `use "lockctl queue requeue" to retry a dead letter`},
	},
	"lockctl context": {
		{"create set new", `use "lockctl context add" to add a context, or "lockctl context use" to select one`},
		{"switch select", `use "lockctl context use" to select a context`},
		{"current show get", `use "lockctl context ls" to see the contexts, and which one is active`},
	},
	"lockctl limit": {
		{"create", `use "lockctl limit set" to create a limiter`},
		{"acquire allow", `use "lockctl limit take" to take tokens`},
	},
}

// subcommandSynonyms apply under any parent that has the subcommand.
var subcommandSynonyms = map[string][]string{
	"delete": {"rm"}, "del": {"rm"}, "remove": {"rm"},
	"status": {"ls", "show"}, "info": {"ls", "show"}, "members": {"ls"},
}

// ShowHelp handles --help. After an unknown command it returns a usage error instead, because the parent's help and
// exit code 0 would suggest that the command exists.
func ShowHelp(cmd *cobra.Command) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		topic, rest, _ := cmd.Find(args) // as in "lockctl --help hold"
		if cmd = topic; cmd.HasSubCommands() && len(rest) > 0 {
			return unknownCommand(cmd, rest[0])
		}
	}
	help.Write(cmd)
	return nil
}

// unknownCommand returns the usage error for a word that is not a subcommand of parent.
func unknownCommand(parent *cobra.Command, word string) error {
	if advice := adviceFor(parent, strings.ToLower(word)); advice != "" {
		return cmdutil.UsageErrorf("unknown command %q; %s", word, advice)
	}
	return cmdutil.UsageErrorf("unknown command %q; see %s --help", word, parent.CommandPath())
}

// adviceFor suggests what to run instead of word, or returns "".
func adviceFor(parent *cobra.Command, word string) string {
	for _, guess := range CommandAdvice[parent.CommandPath()] {
		if slices.Contains(strings.Fields(guess.Words), word) {
			return guess.Advice
		}
	}
	var likely, similar []string
	for _, cmd := range parent.Commands() {
		if cmd.Hidden {
			continue
		}
		path := fmt.Sprintf("%q", cmd.CommandPath())
		switch {
		case cmd.Name() == word, cmd.HasAlias(word), len(word) >= 3 && strings.HasPrefix(cmd.Name(), word),
			slices.Contains(subcommandSynonyms[word], cmd.Name()):
			likely = append(likely, path)
		case spelling.Resembles(word, cmd.Name()), slices.ContainsFunc(cmd.Aliases, func(alias string) bool { return spelling.Resembles(word, alias) }):
			similar = append(similar, path)
		}
		for _, sub := range cmd.Commands() { // the parent command was left out
			if sub.Name() == word {
				likely = append(likely, fmt.Sprintf("%q", sub.CommandPath()))
			}
		}
	}
	if len(likely) > 0 {
		similar = likely
	}
	if len(similar) == 0 {
		return ""
	}
	return "did you mean " + human.JoinWords(similar, "or") + "?"
}

// ExplainFlagError turns an error from pflag into a usage error in plain language.
func ExplainFlagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 { // the flag belongs to an unknown command
		return unknownCommand(cmd, args[0])
	}
	if invalid := (*pflag.InvalidValueError)(nil); errors.As(err, &invalid) {
		flag, value, separator := invalid.GetFlag(), invalid.GetValue(), " "
		if kind := flag.Value.Type(); kind == "duration" || kind == ttlType || kind == "bool" {
			if value == "" || strings.ContainsAny(value, " \t\n") {
				value = fmt.Sprintf("%q", value)
			}
			if kind == "bool" {
				separator = "="
			}
			return cmdutil.UsageErrorf("--%s%s%s: %v", flag.Name, separator, termtext.Escape(value), invalid.Unwrap())
		}
	}
	text := err.Error() + flagAdvice(cmd, err)
	// A second argument may be the start of a command to run, as in "hold x ls -l".
	if errors.As(err, new(*pflag.NotExistError)) && strings.Contains(cmd.Use, "-- CMD") && cmd.Flags().NArg() > 1 {
		text += `; if the flag belongs to your command, put "--" before the command`
	}
	return cmdutil.UsageErrorf("%s; see %s --help", termtext.Escape(text), cmd.CommandPath())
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
	case (name == "ttl" || name == "duration" || name == "expires") && cmd.Flags().Lookup("for") != nil && cmd.Flags().Lookup("ttl") == nil:
		return "; use --for DURATION"
	case name == "wait" && cmd.Flags().Lookup("timeout") != nil:
		return "; use --timeout DURATION to limit the wait"
	}
	return ""
}
