// Package cli assembles the lockctl commands, and turns a command's error into a message and an exit code. Its tests run
// whole commands against real servers.
//
// Each subpackage defines the commands of one subject: their flags, their help texts, and the steps that they take. A
// command is in the file of the same name, or with a closely related command. Subjects do not import each other. What
// they share is in the other packages of cmd/internal:
//
//   - cmdrun connects a command to its backend, and reports its result.
//   - cmdline parses shared arguments and flags.
//   - explain restates errors in terms of commands and flags.
//   - serve runs the console and the development server.
//   - history reads and records history.
//   - runner runs a child process while a lock or another object is held.
//   - output formats objects as text, JSON and CSV.
//   - backend lists the supported stores and their features, and connects to them.
//   - contexts reads and edits the files that define named backends.
//   - help formats help texts.
//   - cmdutil defines the environment of a command, and its exit codes.
//   - interrupt turns signals into context cancellation.
//
// All commands follow these rules for output:
//
//   - Results go to standard output and everything else to standard error, so a pipe receives only results.
//   - An error is one line that starts with "lockctl: ". It states what failed and, unless that is obvious, what to do
//     next. It has no usage text or stack trace.
//   - Success is silent. Progress is logged with --verbose, or if silence would look like a hang.
//   - Text that another process wrote is escaped before it reaches a terminal.
//   - Color is used only on a terminal, never with NO_COLOR or TERM=dumb, and never as the only cue.
//   - With -o json, each line of standard output is one of the JSON objects in docs/reference/json.md.
package cli

import (
	"cmp"
	"context"
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/contexts"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
	"github.com/lockctl/lockctl/cmd/internal/serve"
	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/recipes"
)

// A Process holds the arguments, environment and standard streams that lockctl runs with.
type Process struct {
	Args                  []string // command-line arguments, without the program name
	Env                   []string // environment variables, as "name=value"
	Stdin, Stdout, Stderr *os.File

	// SystemContexts is the path of the contexts file for all users, or "" for none.
	SystemContexts string

	// StartServer starts the embedded server for "lockctl dev". If it is nil, "lockctl dev" runs the
	// lockctl-dev binary instead. Leaving the server out of lockctl halves the startup time of every
	// other command.
	StartServer serve.StartServerFunc
}

// FromOS returns the [Process] for the current program, without an embedded server.
func FromOS() Process {
	return Process{
		Args: os.Args[1:], Env: os.Environ(), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		SystemContexts: contexts.SystemFile,
	}
}

// Main runs lockctl and returns its exit code. It returns early if ctx is canceled.
func Main(ctx context.Context, p Process) int {
	reload.SharePipes() // a command may dial its backend several times
	env := &cmdutil.Env{Args: p.Args, Environ: p.Env, Stdin: p.Stdin, Stdout: p.Stdout, Stderr: p.Stderr, SystemContexts: p.SystemContexts}
	if len(p.Args) == 1 && p.Args[0] == supervise.IsolatedArg {
		err := supervise.IsolatedMain()
		if err != nil {
			env.Logf("%v", err)
		}
		return cmdutil.ExitCode(err)
	}
	root := newRootCommand(env, p.StartServer)
	root.SetArgs(p.Args)
	root.SetIn(p.Stdin)
	root.SetOut(p.Stdout)
	root.SetErr(p.Stderr)
	var helpErr error // cobra's help function cannot return an error
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) { helpErr = cmdline.ShowHelp(cmd) })
	cmd, err := root.ExecuteContextC(ctx)
	err = cmp.Or(err, helpErr)
	quiet, _ := cmd.Flags().GetBool("quiet") // most commands have no such flag
	if shouldReport(err, quiet) {
		env.Logf("%s", explain.Message(err))
	}
	return cmdutil.ExitCode(err)
}

// shouldReport reports whether err needs a message in addition to its exit code.
func shouldReport(err error, quiet bool) bool {
	if err == nil || cmdutil.IsBrokenPipe(err) || cmdutil.IsSilent(err) {
		return false
	}
	return !quiet || !cmdutil.IsContended(err) && !errors.Is(err, recipes.ErrHeld)
}
