package cli

import (
	"github.com/spf13/cobra"
)

// setUp is the title of the group to which the library's own commands belong.
const setUp = "Set up"

// Commands are all of lockctl, to describe and not to run.
func Commands() *cobra.Command { return (&app{}).root() }

func (a *app) root() *cobra.Command {
	var showsVersion bool
	root := &cobra.Command{
		Use:   "lockctl",
		Short: "Locks for programs that must take turns",
		Long: `lockctl makes programs on many machines take turns, and shows who holds what.

The locks live in etcd or ZooKeeper; or in Kubernetes, a database, Redis or DynamoDB. Name the
service with --backend or LOCKCTL_BACKEND; "lockctl dev" runs one on this machine for
trying things out.`,
		Example: `  lockctl dev --demo
  lockctl hold jobs/daily -- ./backup.sh
  lockctl watch`,
		SilenceUsage:      true,
		SilenceErrors:     true,
		Args:              noArguments,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error { return a.checkOutput(cmd) },
		RunE: func(cmd *cobra.Command, _ []string) error {
			if showsVersion {
				return a.writeVersion()
			}
			return cmd.Help()
		},
	}
	// The library's own flag takes a template, whose package keeps the linker from leaving out what nobody calls.
	root.Flags().BoolVarP(&showsVersion, "version", "v", false, "version for lockctl")
	flags := root.PersistentFlags()
	flags.StringArrayVar(&a.backends, "backend", nil,
		"`URL` of the service, such as etcd://host:2379/root or zk://host:2181/root, or NAME=URL\n"+
			"(default $LOCKCTL_BACKEND, else "+defaultBackend+")")
	flags.StringVarP(&a.output, "output", "o", formatText, "`FORMAT` of what is written: text or json")
	root.SetFlagErrorFunc(flagProblem)
	root.SetHelpFunc(writeHelp)
	root.SetUsageFunc(writeUsage)
	addGroup(root, "Run a command under a lock", a.holdCommand(), a.electCommand(), a.jobCommand())
	addGroup(root, "Look", a.lsCommand(), a.showCommand(), a.watchCommand(), a.historyCommand(), a.statsCommand(), a.problemsCommand(),
		a.consoleCommand())
	addGroup(root, "Step in", a.askCommand(), a.breakCommand(), a.rmCommand())
	addGroup(root, "Queues and limits", a.queueCommand(), a.limitCommand(), a.semaphoreCommand())
	addGroup(root, "Wait for others, and share values", a.barrierCommand(), a.latchCommand(), a.groupCommand(),
		a.getCommand(), a.setCommand(), a.casCommand())
	addGroup(root, setUp, a.devCommand(), a.backendsCommand(), a.versionCommand())
	root.SetHelpCommandGroupID(setUp)
	root.SetCompletionCommandGroupID(setUp)
	strict(root)
	a.completeNames(root, nameKinds())
	return root
}

// strict has the library's own commands refuse what they would ignore.
func strict(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	help, _, _ := root.Find([]string{"help"})
	help.Args = func(_ *cobra.Command, args []string) error {
		topic, rest, err := root.Find(args)
		if err != nil {
			return err
		}
		return noArguments(topic, rest)
	}
	completion, _, _ := root.Find([]string{"completion"})
	completion.Args, completion.RunE = noArguments, root.RunE
	for _, shell := range completion.Commands() {
		shell.Args = arguments(0, 0)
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
		return usageError("-o csv is for history and stats: write text or json")
	case tables:
		return usageError("unknown output format %q: it is text, json or csv", a.output)
	}
	return usageError("unknown output format %q: it is text or json", a.output)
}

// arguments checks the number of a command's arguments.
func arguments(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return usageError("%s needs a name; see %[1]s --help", cmd.CommandPath())
		case len(args) > most:
			return usageError("%s: unexpected argument %q; see %[1]s --help", cmd.CommandPath(), args[most])
		}
		return nil
	}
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
		return usageError("unknown command %q; see %s --help", args[0], cmd.CommandPath())
	}
	return nil
}
