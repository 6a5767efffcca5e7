package runner

import (
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// A Process describes a child process that does not come from lockctl's command line.
type Process struct {
	Args []string // starting with the path of the executable
	Dir  string   // the working directory
	// Env returns the variables that override the inherited ones, as "name=value". It is a function, so that checking a crontab
	// need not build them for every job. It may be nil.
	Env func() []string
	// User is nil for lockctl's own user. Another user's process inherits no variables, because they may hold credentials.
	User *syscall.Credential
}

// WithProcess returns a copy of r that runs p as its command.
func (r *Runner) WithProcess(p Process) *Runner {
	copied := *r
	copied.Command, copied.path, copied.process = p.Args, p.Args[0], p
	return &copied
}

// OpenInput returns a file from which a command can read text. Call done after the command has exited.
func OpenInput(text string) (f *os.File, done func(), err error) {
	if text == "" {
		f, err = os.Open(os.DevNull)
		return f, func() { _ = f.Close() }, err
	}
	f, w, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	var writer sync.WaitGroup
	writer.Go(func() {
		_, _ = w.WriteString(text) // the command need not read its input
		_ = w.Close()
	})
	return f, func() {
		_, _ = f.Close(), w.Close() // unblocks the writer
		writer.Wait()
	}, nil
}

// setVariables sets variables in env, which it modifies. Both have the form "name=value".
func setVariables(env []string, variables ...string) []string {
	for _, variable := range variables {
		name, _, _ := strings.Cut(variable, "=")
		env = append(slices.DeleteFunc(env, func(e string) bool { return strings.HasPrefix(e, name+"=") }), variable)
	}
	return env
}
