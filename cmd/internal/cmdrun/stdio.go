package cmdrun

import (
	"context"
	"os"
	"time"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
)

// StdioHelp is the paragraph that the help texts of hold and elect share.
const StdioHelp = `With --stdio, a program in any language can run lockctl as a child process. lockctl prints events as
JSON lines, and releases or stops waiting when its standard input closes, as it does if that program
crashes.`

// ErrStdinClosed is the cause with which --stdio cancels a command. It becomes the command's error only during a wait.
var ErrStdinClosed = cmdutil.Contendedf("stopped waiting because standard input was closed")

// AddStdioFlag adds --stdio and --within.
func AddStdioFlag(flags *pflag.FlagSet, o *runner.Options) {
	flags.BoolVar(&o.Stdio, "stdio", false, "print events as JSON lines, and exit when standard input closes")
	AddWithinFlag(flags, o)
}

// AddWithinFlag adds --within.
func AddWithinFlag(flags *pflag.FlagSet, o *runner.Options) {
	flags.StringArrayVar(&o.Within, "within", nil, "`SESSION` of an enclosing --stdio hold, or the key of a detached one; repeatable")
	help.MarkAdvanced(flags, "within")
}

// CheckStdioArgs validates the arguments and flags for --stdio, and returns the index of "--" to parse them with. There is
// no command, so any name may follow "--".
func CheckStdioArgs(o runner.Options, args []string, dash int, isSet func(flag string) bool) (int, error) {
	switch {
	case !o.Stdio:
		return dash, nil
	case len(args) > 1:
		return 0, cmdutil.UsageErrorf("--stdio takes one name and no command")
	case isSet("release-when-asked"):
		return 0, cmdutil.UsageErrorf(`--stdio and --release-when-asked are mutually exclusive; on the "asked" event, stop working and close standard input`)
	case isSet("listen"):
		return 0, cmdutil.UsageErrorf("--stdio and --listen are mutually exclusive")
	}
	return -1, nil
}

// exitEventJSON is the last event under --stdio. It has no backend, because that may be what is invalid.
type exitEventJSON struct {
	Type  string    `json:"event"`           // always "exit"
	Time  time.Time `json:"time"`            // when the command finished, by the local clock
	Name  string    `json:"name"`            // the name of the lock or election
	Code  int       `json:"code"`            // the exit code
	Error string    `json:"error,omitempty"` // why the command failed
}

// WithStdio calls run. With --stdio, it cancels run's context when standard input closes, and reports the result as an event.
// run may change o.Name.
func WithStdio(ctx context.Context, env *cmdutil.Env, o *runner.Options, formatSet bool, run func(context.Context) error) (err error) {
	if !o.Stdio {
		return run(ctx)
	}
	if formatSet && !env.JSON() {
		return cmdutil.UsageErrorf("--stdio always prints JSON; remove --output")
	}
	env.Format = cmdutil.FormatJSON
	defer func() {
		event := exitEventJSON{Type: "exit", Time: time.Now().UTC(), Name: o.Name, Code: cmdutil.ExitCode(err)}
		if err != nil {
			event.Error = explain.Message(err)
		}
		_ = output.WriteJSON(env, event) // the parent may have exited
	}()
	if info, err := env.Stdin.Stat(); err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 && !cmdutil.IsTerminal(env.Stdin) {
		return cmdutil.UsageErrorf("--stdio requires a pipe as standard input, which the parent keeps open for as long as it needs the lock")
	}
	if backend.ReadsStdin(env) {
		return cmdutil.UsageErrorf("--stdio cannot be combined with a credential file on standard input; use another file, or LOCKCTL_PASSWORD")
	}
	ctx, stop, err := runner.UntilEOF(ctx, env.Stdin, ErrStdinClosed)
	if err != nil {
		return err
	}
	defer stop()
	return run(ctx)
}
