// Package elections defines the elect command.
package elections

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/recipes"
)

// NewElectCommand returns "lockctl elect".
func NewElectCommand(env *cmdutil.Env) *cobra.Command {
	o := electOptions{}
	cmd := &cobra.Command{
		Use:   "elect NAME [flags] [-- CMD ARGS...]",
		Short: "Run a command on the elected leader (leader election)",
		Long: `Join a leader election as a candidate and run a command once elected. lockctl resigns when the
command and its child processes have exited. Without a command, remain the leader until
interrupted. With --observe, print the current leader and every change instead of campaigning.

If leadership cannot be renewed, the command and its child processes receive SIGTERM, and then
SIGKILL before another candidate can be elected.

With --health-cmd or --health-url, a leader that fails its health check terminates the command
and then resigns. Without a command, or with --health-standby, a candidate campaigns only while
the check passes.

` + cmdrun.StdioHelp + `

The command receives these environment variables:
  LOCKCTL_NAME      name of the election
  LOCKCTL_TERM      term, a fencing token that increases with each leader
  LOCKCTL_OWNER     identity of the leader
  LOCKCTL_DEADLINE  time at which leadership expires unless it is renewed

lockctl exits with the command's exit code, 128+n if signal n killed it, or:
   64  invalid input
   69  backend unavailable
   75  not elected within --timeout, or an operator removed this candidate
   76  leadership lost, or the leader was unhealthy
   77  access denied
  126  command cannot be run
  127  command not found`,
		Example: `  lockctl elect scheduler --value 10.0.0.7:8080 -- ./scheduler
  lockctl elect scheduler --health-url http://127.0.0.1:8080/healthz -- ./scheduler
  lockctl elect primary --health-cmd pg_isready --health-standby -- ./replicate
  lockctl elect scheduler --backend k8s:// --again --listen :8701
  lockctl elect scheduler --observe
  lockctl elect scheduler --observe -o json | jq -r .value`,
		Args: cmdline.NameArgs(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.parse(args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			o.resignToken = strings.TrimSpace(env.Getenv(resignTokenVariable))
			return cmdrun.WithStdio(cmd.Context(), env, &o.Options, cmd.Flags().Changed("output"), func(ctx context.Context) error {
				if !o.observe {
					return runElect(ctx, env, o)
				}
				if err := runObserve(ctx, env, o.Name); !errors.Is(err, cmdrun.ErrStdinClosed) {
					return interrupt.Ignore(err)
				}
				return nil
			})
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.observe, "observe", false, "print leader changes until interrupted, without becoming a candidate")
	flags.StringVar(&o.value, "value", "", "`TEXT` to publish to observers while leading, such as an address")
	flags.IntVar(&o.priority, "priority", 0, "candidate `PRIORITY`; higher values are elected first, but never preempt the current leader")
	flags.BoolVar(&o.releaseWhenAsked, "release-when-asked", false,
		"on a release request (lockctl ask), send SIGTERM to the command and resign")
	flags.BoolVar(&o.again, "again", false, "campaign again whenever leadership ends, for use as a sidecar; not allowed with a command")
	flags.StringVar(&o.listen, "listen", "", "`ADDRESS` on which to serve /leader, /healthz and /resign, such as :8701; /resign requires $"+resignTokenVariable)
	flags.StringVar(&o.podLabel, "pod-label", "", "`KEY=VALUE`: Kubernetes label to set on the leader's pod so that a Service can select it")
	o.health.addFlags(flags)
	cmdrun.AddStdioFlag(flags, &o.Options)
	cmdline.AddWaitFlags(flags, &o.Timeout)
	cmdline.AddRunFlags(flags, &o.Options, "`DURATION` after which a crashed leader is replaced")
	help.MarkAdvanced(flags, "priority", "release-when-asked")
	return cmd
}

// electOptions are the flags and arguments of elect.
type electOptions struct {
	runner.Options
	observe  bool
	value    string
	priority int
	again    bool
	listen   string
	podLabel string
	health   healthOptions

	releaseWhenAsked bool
	resignToken      string // from the environment
}

// parse stores and validates the arguments and flags. The arguments from index dash onward followed "--".
func (o *electOptions) parse(args []string, dash int, isSet func(flag string) bool) error {
	dash, err := cmdrun.CheckStdioArgs(o.Options, args, dash, isSet)
	if err != nil {
		return err
	}
	args, dash = cmdline.NormalizeDash(args, dash)
	if err := cmdline.ParseRunArgs(&o.Options, "elect NAME", "election", args, dash, isSet); err != nil {
		return err
	}
	if err := o.health.validate(isSet); err != nil {
		return err
	}
	switch {
	case o.again && len(o.Command) > 0:
		return cmdutil.UsageErrorf("--again does not take a command: let your service manager restart lockctl instead")
	case o.again && isSet("timeout"):
		return cmdutil.UsageErrorf("--again and --timeout are mutually exclusive")
	case isSet("listen") && o.listen == "":
		return cmdutil.UsageErrorf("--listen must not be empty")
	case isSet("pod-label") && o.podLabel == "":
		return cmdutil.UsageErrorf("--pod-label must not be empty")
	case !o.observe:
		return nil
	}
	for _, flag := range []string{
		"value", "priority", "release-when-asked", "timeout", "quiet", "ttl", "label", "link", "again", "listen", "pod-label", "health-cmd", "health-url",
	} {
		if isSet(flag) {
			return cmdutil.UsageErrorf("--observe and --%s are mutually exclusive", flag)
		}
	}
	if dash >= 0 {
		return cmdutil.UsageErrorf("--observe does not take a command")
	}
	return nil
}

// electionJSON is an event in the JSON output of "lockctl elect".
//
// Values of "event":
//   - "elected": This candidate became the leader. Fields: "term", "value", "owner", "session", "deadline".
//   - "asked": This leader received a release request. Fields: "term", "by", "reason".
//   - "resigned": This leader resigned. Printed only with "--again". Fields: "term".
//   - "lost": The leadership was lost, or the leader is unhealthy and about to resign. Fields: "term", "error".
//   - "waiting": This candidate is not the leader. Returned only by the "/leader" endpoint of "--listen".
//   - "leader": With "--observe", the current leader. Printed again if its value changes. Fields: "term", "value",
//     "owner", "session", "since".
//   - "vacant": With "--observe", there is no leader. Observers always see this event between two leaders.
//   - "unreachable": With "--observe", the backend is unreachable, so the leader is unknown. A "leader" or "vacant"
//     event follows after reconnecting. Fields: "error".
type electionJSON struct {
	output.Event
	Term     string         `json:"term,omitempty"`    // the leader's term
	Value    string         `json:"value,omitempty"`   // the value that the leader has published
	Owner    *recipes.Owner `json:"owner,omitempty"`   // the leader
	Session  string         `json:"session,omitempty"` // the leader's session ID
	Since    time.Time      `json:"since,omitzero"`    // when the term began, by the leader's clock
	Deadline time.Time      `json:"deadline,omitzero"` // when the leadership would be lost if lockctl stopped renewing it
	Error    string         `json:"error,omitempty"`   // why the leadership was lost, or the backend is unreachable
	By       *recipes.Owner `json:"by,omitempty"`      // the process that requested the release
	Reason   string         `json:"reason,omitempty"`  // the reason for the request
}
