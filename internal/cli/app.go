// Package cli implements the lockctl command.
//
// Each subcommand is in the file of the same name, or with a related command: latch is in barrier.go, ls and
// show are in list.go, and get and set are in register.go. The file defines the command's flags and a function
// that runs it from start to finish. A command that only queries or updates the backend uses a connection
// (connect.go). A command that runs a child process while it holds a lock or another object uses a session
// (session.go), and command.go runs the child. backend.go lists the supported stores. list.go, show.go and
// json.go format objects for output.
package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"

	"golang.org/x/term"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/termtext"
)

// Rules for output, which all commands follow:
//
//   - Results go to standard output, everything else to standard error: so a
//     pipe sees results only, and a person sees both.
//   - An error is one line that begins with "lockctl: ", says what was attempted on
//     what, and what to do where that is not obvious. No usage text, no stack trace.
//   - Silence is success. Progress is told with --verbose, or where the lack of it
//     would look like a hang.
//   - Text that another process wrote is escaped before a terminal can see it.
//   - Colour is used on a terminal only, never with NO_COLOR or TERM=dumb, and never
//     alone: a word says the same.
//   - With -o json every line of standard output is one JSON object of docs/reference/json.md.

// A Process holds the arguments, environment and standard streams that lockctl runs with.
type Process struct {
	Args                  []string // command-line arguments, without the program name
	Env                   []string // environment variables, as "name=value"
	Stdin, Stdout, Stderr *os.File

	// StartServer starts the embedded server for "lockctl dev". If it is nil, "lockctl dev" runs the
	// lockctl-dev binary instead. Leaving the server out of lockctl halves the startup time of every
	// other command.
	StartServer func(context.Context, ServerOptions) (Server, error)
}

// FromOS returns the [Process] for the current program, without an embedded server.
func FromOS() Process {
	return Process{Args: os.Args[1:], Env: os.Environ(), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
}

// Main runs lockctl and returns its exit code. It returns early if ctx is canceled.
func Main(ctx context.Context, p Process) int {
	a := &app{Process: p}
	root := a.root()
	root.SetArgs(p.Args)
	root.SetIn(p.Stdin)
	root.SetOut(p.Stdout)
	root.SetErr(p.Stderr)
	cmd, err := root.ExecuteContextC(ctx)
	quiet, _ := cmd.Flags().GetBool("quiet") // which most commands don't have
	return a.finish(cmp.Or(err, a.helpErr), quiet)
}

// app is one run of lockctl: its surroundings and its global flags.
type app struct {
	Process
	backends []string
	output   string
	helpErr  error // set by help, which cannot return an error

	mu sync.Mutex // one line on standard error at a time
}

// env returns the last value of an environment variable, "" if it is not set.
func (a *app) env(name string) string {
	value := ""
	for _, e := range a.Env {
		if v, ok := strings.CutPrefix(e, name+"="); ok {
			value = v
		}
	}
	return value
}

// say writes one line on standard error. A person who doesn't see it loses
// nothing that the exit code doesn't tell.
func (a *app) say(format string, args ...any) {
	text := oneline.Text(fmt.Sprintf(format, args...))
	a.mu.Lock()
	defer a.mu.Unlock()
	_, _ = fmt.Fprintf(a.Stderr, "lockctl: %s\n", termtext.Escape(text))
}

func (a *app) json() bool { return a.output == formatJSON }

// bold marks text on a terminal that may be marked.
func (a *app) bold(text string) string {
	if !isTerminal(a.Stdout) || a.env("NO_COLOR") != "" || a.env("TERM") == "dumb" {
		return text
	}
	return "\x1b[1m" + text + "\x1b[0m"
}

func isTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// lineTime is how lines that tell of changes begin.
const lineTime = "2006-01-02T15:04:05.000Z"
