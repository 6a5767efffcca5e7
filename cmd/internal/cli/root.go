package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/serve"
)

// newRootCommand returns the command tree. The global flags are stored in env.
func newRootCommand(env *cmdutil.Env, startServer serve.StartServerFunc) *cobra.Command {
	var showVersion bool
	root := &cobra.Command{
		Use:   "lockctl",
		Short: "Distributed locks, leader election, jobs, queues and rate limits",
		Long: `lockctl provides distributed locks, leader election, scheduled jobs, work queues and
rate limits for scripts and services that run on multiple machines.

State is kept in a store that you already run. etcd, ZooKeeper, PostgreSQL, MySQL, SQLite and
Redis run every recipe. Kubernetes and DynamoDB support locks and leader election,
and Redlock supports locks. "lockctl backends" compares their guarantees.
Select a backend with --backend, LOCKCTL_BACKEND or a named context, or run "lockctl dev" to start
a local one for development.

Documentation: https://github.com/lockctl/lockctl/blob/main/docs/README.md`,
		Example: `  lockctl dev --demo                        # start a local backend and the web console
  lockctl hold jobs/daily -- ./backup.sh    # run a command while holding a lock
  lockctl ls                                # list locks and their holders`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          noArgs,
		PersistentPreRunE: func(cmd *cobra.Command, args []string) error {
			warnAboutNames(env, cmd, lockNames(cmd, args))
			warnAboutOverriddenFlags(env, cmd.Flags())
			warnAboutSplitValues(env, cmd.Flags())
			env.Destructive = isDestructive(cmd, args)
			env.Idempotent = env.Destructive || commandName(cmd) == "latch down"
			return checkOutput(env, cmd)
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if showVersion {
				return output.WriteLine(env, versionLine())
			}
			return cmd.Help()
		},
	}
	// cobra's own version flag uses text/template, which prevents the linker from removing unused methods.
	root.Flags().BoolVarP(&showVersion, "version", "v", false, "print the version")
	flags := root.PersistentFlags()
	flags.StringArrayVar(&env.Backends, "backend", nil,
		"backend `URL`, such as postgres://host/db or etcd://host:2379/root; use NAME=URL to name the backend\n"+
			"(default: $LOCKCTL_BACKEND, the context, or "+backend.DefaultURL+")")
	flags.StringArrayVar(&env.Contexts, "context", nil, "`NAME` of the context to use (default: $LOCKCTL_CONTEXT, or the current context)")
	_ = root.RegisterFlagCompletionFunc("context", contextCompleter(env)) // fails only for an unknown flag
	flags.StringVarP(&env.Format, "output", "o", cmdutil.FormatText, "output `FORMAT`: text, json, or csv (history and stats only)")
	root.SetFlagErrorFunc(explainFlagError)
	root.SetUsageFunc(help.WriteUsage)
	help.AddGroup(root, "Lock, election and job commands", newHoldCommand(env), newAcquireCommand(env), newRenewCommand(env),
		newReleaseCommand(env), newElectCommand(env), newJobCommand(env))
	help.AddGroup(root, "Monitoring commands", newLsCommand(env), newShowCommand(env), newWhyCommand(env), newWatchCommand(env),
		newHistoryCommand(env), newStatsCommand(env), newProblemsCommand(env), newConsoleCommand(env))
	help.AddGroup(root, "Operator commands", newAskCommand(env), newBreakCommand(env), newFreezeCommand(env), newUnfreezeCommand(env),
		newRmCommand(env), newPruneCommand(env))
	help.AddGroup(root, "Queue and limit commands", newQueueCommand(env), newLimitCommand(env), newSemaphoreCommand(env))
	help.AddGroup(root, "Synchronization and shared value commands", newBarrierCommand(env), newLatchCommand(env),
		newGroupCommand(env), newGetCommand(env), newSetCommand(env), newCasCommand(env))
	help.AddGroup(root, setupGroup, newDevCommand(env, startServer), newContextCommand(env), newDoctorCommand(env), newBackendsCommand(env),
		newSchemaCommand(env), newVersionCommand(env))
	addListAliases(root)
	root.SetHelpCommandGroupID(setupGroup)
	root.SetCompletionCommandGroupID(setupGroup)
	customizeBuiltins(root)
	addCompletions(env, root, completionKinds())
	wrapFlagValues(root)
	help.DescribeFlags(root)
	return root
}

// setupGroup is the title of the help group that includes cobra's built-in commands.
const setupGroup = "Setup commands"

// customizeBuiltins rewords cobra's help and completion commands, and makes them reject unexpected arguments.
func customizeBuiltins(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	helpCmd, _, _ := root.Find([]string{"help"})
	helpCmd.Short, helpCmd.Long = "Show help for a command", ""
	helpCmd.Args = func(_ *cobra.Command, args []string) error {
		topic, rest, err := root.Find(args)
		if err != nil {
			return err
		}
		return noArgs(topic, rest)
	}
	completion, _, _ := root.Find([]string{"completion"})
	completion.Short = "Generate a shell completion script"
	completion.Long = `Generate a completion script for bash, zsh, fish or PowerShell. For installation instructions, run
"lockctl completion SHELL --help".`
	completion.Args, completion.RunE = noArgs, root.RunE
	for _, shell := range completion.Commands() {
		shell.Args = nameArgs(0, 0)
		shell.Short = "Generate the completion script for " + shell.Name()
		shell.Long = strings.ReplaceAll(shell.Long, "autocompletion", "completion")
	}
}

// csvAnnotation marks the commands that support -o csv.
const csvAnnotation = "lockctl_csv"

func allowCSV(cmd *cobra.Command) { cmd.Annotations = map[string]string{csvAnnotation: ""} }

func checkOutput(env *cmdutil.Env, cmd *cobra.Command) error {
	_, supportsCSV := cmd.Annotations[csvAnnotation]
	switch {
	case env.Format == cmdutil.FormatText, env.Format == cmdutil.FormatJSON, env.Format == cmdutil.FormatCSV && supportsCSV:
		return nil
	case env.Format == cmdutil.FormatCSV:
		return cmdutil.UsageErrorf("-o csv is supported only by history and stats; use text or json")
	case supportsCSV:
		return cmdutil.UsageErrorf("unknown output format %q: expected text, json or csv", env.Format)
	}
	return cmdutil.UsageErrorf("unknown output format %q: expected text or json", env.Format)
}

// Commands returns lockctl's command tree, for generating documentation. The commands cannot be run.
func Commands() *cobra.Command {
	root := newRootCommand(&cmdutil.Env{}, nil)
	help.PrepareManPages(root)
	return root
}
