// Package cli is the command lockctl.
//
// Each subcommand is in the file of its name, or of its like: latch in barrier.go, ls and show in
// list.go, get and set in register.go. There is what it is called with, and a function that does
// all of it from top to bottom. One that asks the service something has a connection
// (connect.go); one that runs another command, while it has a lock or whatever else, has a
// session (session.go), and command.go runs it. backend.go has the table of services. list.go,
// show.go and json.go put into words what is there.
package cli

import (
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

// A Process is what lockctl gets from its surroundings.
type Process struct {
	Args                  []string // without the program's name
	Env                   []string // "name=value" each
	Stdin, Stdout, Stderr *os.File

	// StartServer runs the server of "lockctl dev". It is nil in a program that has
	// none, which runs lockctl-dev instead: every other command starts in half the
	// time for it.
	StartServer func(context.Context, ServerOptions) (Server, error)
}

// FromOS is the process that the program runs in, without a server.
func FromOS() Process {
	return Process{Args: os.Args[1:], Env: os.Environ(), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
}

// Main runs lockctl and returns its exit code. It ends early when ctx does.
func Main(ctx context.Context, p Process) int {
	a := &app{Process: p}
	root := a.root()
	root.SetArgs(p.Args)
	root.SetIn(p.Stdin)
	root.SetOut(p.Stdout)
	root.SetErr(p.Stderr)
	cmd, err := root.ExecuteContextC(ctx)
	quiet, _ := cmd.Flags().GetBool("quiet") // which most commands don't have
	return a.finish(err, quiet)
}

// app is one run of lockctl: its surroundings and its global flags.
type app struct {
	Process
	backends []string
	output   string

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
