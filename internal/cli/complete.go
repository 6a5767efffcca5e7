package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// completeTimeout bounds what a person waits for after the tab key.
const completeTimeout = time.Second

// nameKinds are the kinds of what commands take the names of, by the commands. An empty
// list is for all kinds.
func nameKinds() map[string][]recipes.Kind {
	return map[string][]recipes.Kind{
		"hold": {recipes.KindLock}, "ask": {recipes.KindLock}, "break": {recipes.KindLock}, "elect": {recipes.KindElection},
		"job": {recipes.KindJob}, "semaphore": {recipes.KindSemaphore}, "limit": {recipes.KindLimiter}, "queue": {recipes.KindQueue},
		"get": {recipes.KindRegister}, "set": {recipes.KindRegister}, "cas": {recipes.KindRegister},
		"group": {recipes.KindGroup}, "latch": {recipes.KindLatch}, "barrier": {recipes.KindBarrier}, "enter": {recipes.KindDoubleBarrier},
		"ls": {}, "show": {}, "watch": {}, "rm": {}, "history": {}, "stats": {}, "problems": {},
	}
}

// completeNames has shells offer names that exist for those that commands take, and never
// files. What a command takes, its subcommands do.
func completeNames(env *cmdutil.Env, parent *cobra.Command, ofNames map[string][]recipes.Kind) {
	for _, cmd := range parent.Commands() {
		kinds, takes := ofNames[cmd.Name()]
		if ofParent, ok := ofNames[parent.Name()]; ok && cmd.Name() != "enter" {
			kinds, takes = ofParent, true
		}
		switch {
		case cmd.ValidArgsFunction != nil:
		case takes:
			cmd.ValidArgsFunction = completer(env, kinds)
		default:
			cmd.ValidArgsFunction = cobra.NoFileCompletions
		}
		completeNames(env, cmd, ofNames)
	}
}

func completer(env *cmdutil.Env, kinds []recipes.Kind) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, begin string) ([]string, cobra.ShellCompDirective) {
		typed := env.Args[:len(env.Args)-1]
		dash := slices.Index(typed, "--")
		if dash >= 0 && strings.Contains(cmd.Use, "-- CMD") {
			behind := typed[dash+1:]
			if len(args) > len(behind) || slices.Contains(behind, "--") { // a command, and what that takes
				return nil, cobra.ShellCompDirectiveDefault
			}
		}
		if len(args) > 0 && cmd.Name() != "hold" {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		names := slices.DeleteFunc(listNames(cmd.Context(), env, kinds, begin), func(name string) bool {
			return slices.Contains(args, name)
		})
		return placed(names, dash >= 0, len(args) == 0), cobra.ShellCompDirectiveNoFileComp
	}
}

// placed are the names that can stand behind "--", or in front of it. One that begins with "-"
// has to stand behind it, so that in front the dashes are offered for it.
func placed(names []string, behind, first bool) []string {
	dashed := func(name string) bool { return strings.HasPrefix(name, "-") }
	switch {
	case !behind && first && slices.ContainsFunc(names, dashed):
		return append([]string{"--"}, slices.DeleteFunc(names, dashed)...)
	case !behind:
		return slices.DeleteFunc(names, dashed)
	case first:
		return slices.DeleteFunc(names, func(name string) bool { return !dashed(name) })
	}
	return names
}

// listNames are those that begin so, as far as the service tells in time. Others have written
// them: one that a shell could take for more than a word, or that can't be seen, is left out.
func listNames(ctx context.Context, env *cmdutil.Env, kinds []recipes.Kind, begin string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, completeTimeout)
	defer cancel()
	ctx, c, err := backend.ConnectAny(ctx, env, backend.NoTimeout)
	if err != nil {
		return nil // nobody reads why there are none
	}
	defer c.Close(&err)
	objects, _ := c.Client.Objects(ctx, recipes.Filter{Kinds: kinds, Prefix: begin})
	for _, o := range objects {
		if termtext.IsShellWord(o.Name) { // shells insert what several names have in common without any quotes
			names = append(names, o.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
