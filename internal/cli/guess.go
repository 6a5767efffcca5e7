package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// Only exact synonyms are aliases. A word that could mean several things, or whose closest command is destructive,
// gets a suggestion and a usage error instead.

// guesses maps a parent command and the words that users may try under it to advice.
var guesses = map[string][]struct{ words, advice string }{
	"lockctl": {
		{"run exec", `use "lockctl hold NAME -- CMD" to run a command under a lock, or "lockctl job" to run it on a schedule`},
		{"acquire take mutex flock trylock", `use "lockctl hold NAME -- CMD" to acquire a lock`},
		{"status state info", `use "lockctl ls" to list locks, "lockctl show NAME" to inspect one, or "lockctl problems" to check health`},
		{"unlock release free", `a lock is released when its holder exits; use "lockctl ask NAME" to request a release, ` +
			`or "lockctl break NAME" to force one`},
		{"kill steal force force-unlock revoke", `use "lockctl break NAME" to force the release of a lock`},
		{"delete del remove destroy clear", `use "lockctl rm NAME" to delete a stored object, or "lockctl break NAME" to force the release of a lock`},
		{"renew extend refresh", `"lockctl hold" renews its lock automatically`},
		{"leader election campaign observe", `use "lockctl elect NAME" to campaign, or "lockctl elect NAME --observe" to see the leader`},
		{"resign", `use "lockctl ask NAME" to ask the leader to resign`},
		{"cron schedule", `use "lockctl job NAME --cron EXPRESSION -- CMD" to run a command on a schedule`},
		{"audit", `use "lockctl history --audit" to see the audit log`},
		{"log logs events tail", `use "lockctl history" for past events, or "lockctl watch" for live changes`},
		{"serve server start daemon", `use "lockctl console" to serve the web console, or "lockctl dev" to start a local backend`},
		{"ui web gui dashboard", `use "lockctl console" to serve the web console`},
		{"locks ps", `use "lockctl ls" to list locks`},
		{"describe inspect who", `use "lockctl show NAME" to inspect a lock or another object`},
		{"top monitor", `use "lockctl watch" to follow changes`},
		{"health check alerts doctor", `use "lockctl problems" to check for problems`},
		{"rate rate-limit throttle", `use "lockctl limit" for rate limits`},
		{"enqueue push worker", `use "lockctl queue" for work queues`},
		{"put write", `use "lockctl set" to write a register, or "lockctl queue put" to add an item to a queue`},
		{"demo", `use "lockctl dev --demo" to start a local backend with sample activity`},
	},
	"lockctl queue": {
		{"add push enqueue send", `use "lockctl queue put" to add an item`},
		{"get pop dequeue claim work worker run", `use "lockctl queue take" to process an item`},
		{"retry", `use "lockctl queue requeue" to retry a dead letter`},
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

// addListAliases makes "list" an alias of every ls command.
func addListAliases(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		if cmd.Name() == "ls" && !cmd.HasAlias("list") {
			cmd.Aliases = append(cmd.Aliases, "list")
		}
		addListAliases(cmd)
	}
}

// unknownCommand returns the usage error for a word that is not a subcommand of parent.
func unknownCommand(parent *cobra.Command, word string) error {
	if advice := adviceFor(parent, strings.ToLower(word)); advice != "" {
		return usageError("unknown command %q; %s", word, advice)
	}
	return usageError("unknown command %q; see %s --help", word, parent.CommandPath())
}

// adviceFor suggests what to run instead of word, or returns "".
func adviceFor(parent *cobra.Command, word string) string {
	for _, guess := range guesses[parent.CommandPath()] {
		if slices.Contains(strings.Fields(guess.words), word) {
			return guess.advice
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
		case resembles(word, cmd.Name()), slices.ContainsFunc(cmd.Aliases, func(alias string) bool { return resembles(word, alias) }):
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
	return "did you mean " + joinWords(similar, "or") + "?"
}

// resembles reports whether word is a likely misspelling of name.
func resembles(word, name string) bool {
	if len(name) > 5 {
		return withinEdits(word, name, 2)
	}
	return len(word) > 1 && withinEdits(word, name, 1)
}

// withinEdits reports whether at most n insertions, deletions, substitutions or swaps of adjacent bytes turn a into b.
func withinEdits(a, b string, n int) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	switch {
	case a == "" || b == "":
		return len(a)+len(b) <= n
	case n == 0:
		return false
	case len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] && withinEdits(a[2:], b[2:], n-1):
		return true
	}
	return withinEdits(a[1:], b[1:], n-1) || withinEdits(a[1:], b, n-1) || withinEdits(a, b[1:], n-1)
}

// lockVerbs are words that users may expect to be subcommands of "lock".
var lockVerbs = strings.Fields("acquire take hold run exec try release unlock break delete remove rm renew list ls show status info get watch help")

// noLockSubcommand rejects "lockctl lock VERB". Otherwise "lockctl lock acquire db -- CMD" would silently hold two
// locks, one of them named "acquire".
func noLockSubcommand(cmd *cobra.Command, args []string) error {
	if cmd.CalledAs() != "lock" || cmd.ArgsLenAtDash() == 0 || !slices.Contains(lockVerbs, args[0]) {
		return nil
	}
	return usageError(`"lockctl lock" is an alias of "lockctl hold" and has no subcommands; see lockctl --help, `+
		`or use "lockctl hold %s" for a lock named %[1]q`, args[0])
}
