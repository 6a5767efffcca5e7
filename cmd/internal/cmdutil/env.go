// Package cmdutil defines what all lockctl commands share: the environment that they run in, and the errors that
// determine their exit codes.
package cmdutil

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/term"

	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/internal/text/termtext"
)

// The values of --output.
const (
	FormatText = "text"
	FormatJSON = "json"
	FormatCSV  = "csv"
)

// An Env is the environment of one lockctl invocation. Commands use it instead of package os, so that tests can run
// them concurrently in one process.
type Env struct {
	Args                  []string // command-line arguments, without the program name
	Environ               []string // environment variables, as "name=value"
	Stdin, Stdout, Stderr *os.File

	SystemContexts string // path of the system's contexts file, or "" for none
	Destructive    bool   // the command names its context before it connects
	Idempotent     bool   // the command changes data, but may succeed without a write if it finds the change already made

	Backends []string // the values of --backend
	Contexts []string // the values of --context
	Format   string   // the value of --output

	logMu sync.Mutex // keeps concurrent messages on separate lines
}

// Getenv returns the last value of an environment variable, or "" if it is not set.
func (e *Env) Getenv(name string) string {
	for _, variable := range slices.Backward(e.Environ) {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return value
		}
	}
	return ""
}

// Logf writes a message to standard error, as one line that is escaped for a terminal. It ignores write errors,
// because the exit code still reports the outcome.
func (e *Env) Logf(format string, args ...any) {
	text := oneline.Text(fmt.Sprintf(format, args...))
	e.logMu.Lock()
	defer e.logMu.Unlock()
	fmt.Fprintf(e.Stderr, "lockctl: %s\n", termtext.Escape(text))
}

// JSON reports whether the output format is JSON.
func (e *Env) JSON() bool { return e.Format == FormatJSON }

// IsTerminal reports whether f is a terminal.
func IsTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// Go runs f in a goroutine. stop cancels f's context and waits for f to return.
func Go(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}
