package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// setUp is the title of the group to which the library's own commands belong.
const setUp = "Setup commands"

// Commands returns lockctl's command tree, for generating documentation. The commands cannot be run.
func Commands() *cobra.Command {
	root := (&app{}).root()
	eachFlag(root, forManPage)
	return root
}

func (a *app) root() *cobra.Command {
	var showsVersion bool
	root := &cobra.Command{
		Use:   "lockctl",
		Short: "Distributed locks, leader election, jobs, queues and rate limits",
		Long: `lockctl provides distributed locks, leader election, scheduled jobs, work queues and
rate limits for scripts and services that run on multiple machines.

State is kept in a store that you already run. etcd and ZooKeeper support every feature.
Kubernetes, PostgreSQL, MySQL, SQLite, Redis and DynamoDB support locks and leader election.
Select a backend with --backend or LOCKCTL_BACKEND, or run "lockctl dev" to start a local
one for development.

Documentation: https://github.com/lockctl/lockctl/blob/main/docs/README.md`,
		Example: `  lockctl dev --demo                        # start a local backend and the web console
  lockctl hold jobs/daily -- ./backup.sh    # run a command while holding a lock
  lockctl ls                                # list locks and their holders`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          noArguments,
		PersistentPreRunE: func(cmd *cobra.Command, args []string) error {
			a.warnOfWhiteSpace(lockNames(cmd, args))
			return a.checkOutput(cmd)
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if showsVersion {
				return a.writeVersion()
			}
			return cmd.Help()
		},
	}
	// The library's own flag takes a template, whose package keeps the linker from leaving out what nobody calls.
	root.Flags().BoolVarP(&showsVersion, "version", "v", false, "print the version")
	flags := root.PersistentFlags()
	flags.StringArrayVar(&a.backends, "backend", nil,
		"backend `URL`, such as etcd://host:2379/root or zk://host:2181/root; use NAME=URL to name the backend\n"+
			"(default: $LOCKCTL_BACKEND, or "+defaultBackend+")")
	flags.StringVarP(&a.output, "output", "o", formatText, "output `FORMAT`: text, json, or csv (history and stats only)")
	root.SetFlagErrorFunc(flagProblem)
	root.SetHelpFunc(a.help)
	root.SetUsageFunc(writeUsage)
	addGroup(root, "Lock, election and job commands", a.holdCommand(), a.electCommand(), a.jobCommand())
	addGroup(root, "Monitoring commands", a.lsCommand(), a.showCommand(), a.watchCommand(), a.historyCommand(), a.statsCommand(),
		a.problemsCommand(), a.consoleCommand())
	addGroup(root, "Operator commands", a.askCommand(), a.breakCommand(), a.rmCommand())
	addGroup(root, "Queue and limit commands", a.queueCommand(), a.limitCommand(), a.semaphoreCommand())
	addGroup(root, "Synchronization and shared value commands", a.barrierCommand(), a.latchCommand(), a.groupCommand(),
		a.getCommand(), a.setCommand(), a.casCommand())
	addGroup(root, setUp, a.devCommand(), a.backendsCommand(), a.versionCommand())
	addListAliases(root)
	root.SetHelpCommandGroupID(setUp)
	root.SetCompletionCommandGroupID(setUp)
	strict(root)
	a.completeNames(root, nameKinds())
	eachFlag(root, describeFlag)
	return root
}

// strict has the library's own commands refuse what they would ignore.
func strict(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	help, _, _ := root.Find([]string{"help"})
	help.Short, help.Long = "Show help for a command", ""
	help.Args = func(_ *cobra.Command, args []string) error {
		topic, rest, err := root.Find(args)
		if err != nil {
			return err
		}
		return noArguments(topic, rest)
	}
	completion, _, _ := root.Find([]string{"completion"})
	completion.Short = "Generate a shell completion script"
	completion.Long = `Generate a completion script for bash, zsh, fish or PowerShell. For installation instructions, run
"lockctl completion SHELL --help".`
	completion.Args, completion.RunE = noArguments, root.RunE
	for _, shell := range completion.Commands() {
		shell.Args = arguments(0, 0)
		shell.Short = "Generate the completion script for " + shell.Name()
		shell.Long = strings.ReplaceAll(shell.Long, "autocompletion", "completion")
	}
}

// The formats of what is written.
const (
	formatText = "text"
	formatJSON = "json"
	formatCSV  = "csv"
)

// csvCommand marks commands that know formatCSV.
const csvCommand = "lockctl_csv"

func (a *app) checkOutput(cmd *cobra.Command) error {
	_, tables := cmd.Annotations[csvCommand]
	switch {
	case a.output == formatText, a.output == formatJSON, a.output == formatCSV && tables:
		return nil
	case a.output == formatCSV:
		return usageError("-o csv is supported only by history and stats; use text or json")
	case tables:
		return usageError("unknown output format %q: expected text, json or csv", a.output)
	}
	return usageError("unknown output format %q: expected text or json", a.output)
}

// arguments checks the number of a command's arguments.
func arguments(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return usageError("%s requires a name; see %s --help", commandName(cmd), cmd.CommandPath())
		case len(args) > most:
			return usageError("%s: unexpected argument %q; see %s --help", commandName(cmd), args[most], cmd.CommandPath())
		}
		return nil
	}
}

// commandName returns the command's path without "lockctl", which already starts every message.
func commandName(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// values checks that a command has as many arguments as its usage says.
func values(usage string, least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least || len(args) > most {
			return usageError("usage: lockctl %s; see %s --help", usage, cmd.CommandPath())
		}
		return nil
	}
}

// parentCommand is a command that is nothing without one of its subcommands.
func parentCommand(use, short, long string, subcommands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Long: long,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(subcommands...)
	return cmd
}

// noArguments is for commands that have subcommands.
func noArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return unknownCommand(cmd, args[0])
	}
	return nil
}
