package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// completeTimeout limits how long the user waits after pressing Tab.
const completeTimeout = time.Second

// completionKinds maps each command that takes a name to the kinds of objects to suggest. An empty list means all
// kinds.
func completionKinds() map[string][]recipes.Kind {
	return map[string][]recipes.Kind{
		"hold": {recipes.KindLock}, "ask": {recipes.KindLock}, "break": {recipes.KindLock}, "elect": {recipes.KindElection},
		"job": {recipes.KindJob}, "semaphore": {recipes.KindSemaphore}, "limit": {recipes.KindLimiter}, "queue": {recipes.KindQueue},
		"get": {recipes.KindRegister}, "set": {recipes.KindRegister}, "cas": {recipes.KindRegister},
		"group": {recipes.KindGroup}, "latch": {recipes.KindLatch}, "barrier": {recipes.KindBarrier}, "enter": {recipes.KindDoubleBarrier},
		"build": {recipes.KindLock}, "acquire": {recipes.KindLock}, "why": {recipes.KindLock}, "freeze": {recipes.KindLock}, "unfreeze": {recipes.KindLock},
		"ls": {}, "show": {}, "watch": {}, "rm": {}, "history": {}, "stats": {}, "problems": {},
	}
}

// addCompletions makes the commands under parent complete the names of existing objects instead of file names.
// Subcommands inherit the kinds of their parent, except for "barrier enter".
func addCompletions(env *cmdutil.Env, parent *cobra.Command, kindsByCommand map[string][]recipes.Kind) {
	for _, cmd := range parent.Commands() {
		kinds, takesName := kindsByCommand[cmd.Name()]
		if inherited, ok := kindsByCommand[parent.Name()]; ok && cmd.Name() != "enter" {
			kinds, takesName = inherited, true
		}
		switch {
		case cmd.ValidArgsFunction != nil:
		case takesName:
			cmd.ValidArgsFunction = nameCompleter(env, kinds)
		default:
			cmd.ValidArgsFunction = cobra.NoFileCompletions
		}
		addCompletions(env, cmd, kindsByCommand)
	}
}

func nameCompleter(env *cmdutil.Env, kinds []recipes.Kind) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		typed := env.Args[:len(env.Args)-1]
		dash := slices.Index(typed, "--")
		if dash >= 0 && strings.Contains(cmd.Use, "-- CMD") {
			afterDash := typed[dash+1:]
			if len(args) > len(afterDash) || slices.Contains(afterDash, "--") { // completing the child's command line
				return nil, cobra.ShellCompDirectiveDefault
			}
		}
		if len(args) > 0 && cmd.Name() != "hold" {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		names := slices.DeleteFunc(listNames(cmd.Context(), env, kinds, prefix), func(name string) bool {
			return slices.Contains(args, name)
		})
		return filterByDash(names, dash >= 0, len(args) == 0), cobra.ShellCompDirectiveNoFileComp
	}
}

// filterByDash returns the names that are valid before or after "--". A name that starts with "-" is valid only after
// "--", so "--" is suggested in its place. first reports whether the first argument is being completed.
func filterByDash(names []string, afterDash, first bool) []string {
	dashed := func(name string) bool { return strings.HasPrefix(name, "-") }
	switch {
	case !afterDash && first && slices.ContainsFunc(names, dashed):
		return append([]string{"--"}, slices.DeleteFunc(names, dashed)...)
	case !afterDash:
		return slices.DeleteFunc(names, dashed)
	case first:
		return slices.DeleteFunc(names, func(name string) bool { return !dashed(name) })
	}
	return names
}

// listNames returns the object names that start with prefix, or none if the backend does not respond in time. The names
// are untrusted, so it omits those that need shell quoting or contain invisible characters.
func listNames(ctx context.Context, env *cmdutil.Env, kinds []recipes.Kind, prefix string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, completeTimeout)
	defer cancel()
	ctx, c, err := backend.ConnectAny(ctx, env, backend.NoTimeout)
	if err != nil {
		return nil // completion cannot display errors
	}
	defer c.Close(&err)
	objects, _ := c.Client.Objects(ctx, recipes.Filter{Kinds: kinds, Prefix: prefix, SummarizeAbove: recipes.LargeQueue})
	for _, o := range objects {
		if termtext.IsShellSafe(o.Name) { // shells insert the common prefix of several names unquoted
			names = append(names, o.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
