package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cli/elections"
	"github.com/lockctl/lockctl/cmd/internal/cli/groups"
	"github.com/lockctl/lockctl/cmd/internal/cli/jobs"
	"github.com/lockctl/lockctl/cmd/internal/cli/limits"
	"github.com/lockctl/lockctl/cmd/internal/cli/locks"
	"github.com/lockctl/lockctl/cmd/internal/cli/monitoring"
	"github.com/lockctl/lockctl/cmd/internal/cli/operator"
	"github.com/lockctl/lockctl/cmd/internal/cli/queues"
	"github.com/lockctl/lockctl/cmd/internal/cli/setup"
	"github.com/lockctl/lockctl/cmd/internal/cli/values"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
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
		Args:          cmdline.NoArgs,
		PersistentPreRunE: func(cmd *cobra.Command, args []string) error {
			return preRun(env, cmd, args)
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if showVersion {
				return output.WriteLine(env, setup.VersionLine())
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
	_ = root.RegisterFlagCompletionFunc("context", setup.ContextCompleter(env)) // fails only for an unknown flag
	flags.StringVarP(&env.Format, "output", "o", cmdutil.FormatText, "output `FORMAT`: text, json, or csv (history and stats only)")
	root.SetFlagErrorFunc(cmdline.ExplainFlagError)
	root.SetUsageFunc(help.WriteUsage)
	help.AddGroup(root, "Lock, election and job commands", locks.NewHoldCommand(env), locks.NewAcquireCommand(env), locks.NewRenewCommand(env),
		locks.NewReleaseCommand(env), elections.NewElectCommand(env), jobs.NewJobCommand(env), jobs.NewCronCommand(env))
	help.AddGroup(root, "Monitoring commands", monitoring.NewLsCommand(env), monitoring.NewShowCommand(env), monitoring.NewWhyCommand(env), monitoring.NewWatchCommand(env),
		monitoring.NewHistoryCommand(env), monitoring.NewStatsCommand(env), monitoring.NewProblemsCommand(env), monitoring.NewConsoleCommand(env))
	help.AddGroup(root, "Operator commands", operator.NewAskCommand(env), operator.NewBreakCommand(env), operator.NewFreezeCommand(env), operator.NewUnfreezeCommand(env),
		locks.NewBuildCommand(env), operator.NewRmCommand(env), operator.NewPruneCommand(env))
	help.AddGroup(root, "Queue and limit commands", queues.NewQueueCommand(env), limits.NewLimitCommand(env), locks.NewSemaphoreCommand(env))
	help.AddGroup(root, "Synchronization and shared value commands", groups.NewBarrierCommand(env), groups.NewLatchCommand(env),
		groups.NewGroupCommand(env), values.NewGetCommand(env), values.NewSetCommand(env), values.NewCasCommand(env))
	help.AddGroup(root, setupGroup, setup.NewDevCommand(env, startServer), setup.NewContextCommand(env), setup.NewDoctorCommand(env), setup.NewBackendsCommand(env),
		setup.NewSchemaCommand(env), setup.NewVersionCommand(env))
	addListAliases(root)
	root.SetHelpCommandGroupID(setupGroup)
	root.SetCompletionCommandGroupID(setupGroup)
	customizeBuiltins(root)
	addCompletions(env, root, completionKinds())
	cmdline.WrapFlagValues(root)
	cmdline.ExplainSplitValues(env, root)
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
		return cmdline.NoArgs(topic, rest)
	}
	completion, _, _ := root.Find([]string{"completion"})
	completion.Short = "Generate a shell completion script"
	completion.Long = `Generate a completion script for bash, zsh, fish or PowerShell. For installation instructions, run
"lockctl completion SHELL --help".`
	completion.Args, completion.RunE = cmdline.NoArgs, root.RunE
	for _, shell := range completion.Commands() {
		shell.Args = cmdline.NameArgs(0, 0)
		shell.Short = "Generate the completion script for " + shell.Name()
		shell.Long = strings.ReplaceAll(shell.Long, "autocompletion", "completion")
	}
}

// Commands returns lockctl's command tree, for generating documentation. The commands cannot be run.
func Commands() *cobra.Command {
	root := newRootCommand(&cmdutil.Env{}, nil)
	help.PrepareManPages(root)
	return root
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
