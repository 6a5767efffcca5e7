package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

func (a *app) electCommand() *cobra.Command {
	o := electOptions{}
	cmd := &cobra.Command{
		Use:   "elect NAME [flags] [-- CMD ARGS...]",
		Short: "Run a command on the elected leader (leader election)",
		Long: `Join a leader election as a candidate and run a command once elected. lockctl resigns when the
command and its child processes have exited. Without a command, remain the leader until
interrupted. With --observe, print the current leader and every change instead of campaigning.

If leadership cannot be renewed, the command and its child processes receive SIGTERM, and then
SIGKILL before another candidate can be elected.

The command receives these environment variables:
  LOCKCTL_NAME      name of the election
  LOCKCTL_TERM      term, a fencing token that increases with each leader
  LOCKCTL_OWNER     identity of the leader
  LOCKCTL_DEADLINE  time at which leadership expires unless it is renewed

lockctl exits with the command's exit code, 128+n if signal n killed it, or:
   64  invalid input
   69  backend unavailable
   75  not elected within --timeout, or an operator removed this candidate
   76  leadership lost
   77  access denied
  126  command cannot be run
  127  command not found`,
		Example: `  lockctl elect scheduler --value 10.0.0.7:8080 -- ./scheduler
  lockctl elect scheduler --backend k8s:// --again --listen :8701
  lockctl elect scheduler --observe
  lockctl elect scheduler --observe -o json | jq -r .value`,
		Args: arguments(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.set(args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			if o.observe {
				return untilInterrupted(a.observe(cmd.Context(), o.name))
			}
			return a.elect(cmd.Context(), o)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.observe, "observe", false, "print leader changes until interrupted, without becoming a candidate")
	flags.StringVar(&o.value, "value", "", "`TEXT` to publish to observers while leading, such as an address")
	flags.IntVar(&o.priority, "priority", 0, "candidate `PRIORITY`; higher values are elected first, but never preempt the current leader")
	flags.BoolVar(&o.releaseWhenAsked, "release-when-asked", false,
		"on a release request (lockctl ask), send SIGTERM to the command and resign")
	flags.BoolVar(&o.again, "again", false, "campaign again whenever leadership ends, for use as a sidecar; not allowed with a command")
	flags.StringVar(&o.listen, "listen", "", "`ADDRESS` on which to serve /leader, /healthz and /resign, such as :8701")
	flags.StringVar(&o.podLabel, "pod-label", "", "`KEY=VALUE`: Kubernetes label to set on the leader's pod so that a Service can select it")
	waitFlags(flags, &o.timeout)
	o.flags(flags, "`DURATION` after which a crashed leader is replaced")
	rare(flags, "priority", "release-when-asked")
	return cmd
}

// electOptions are the flags and arguments of elect.
type electOptions struct {
	sessionOptions
	observe  bool
	value    string
	priority int
	again    bool
	listen   string // "": nowhere
	podLabel string // "": none

	releaseWhenAsked bool
}

// set takes the arguments, of which those from dash on stood behind "--", and
// checks what can be checked before anything is sent.
func (o *electOptions) set(args []string, dash int, given func(flag string) bool) error {
	args, dash = nameFirst(args, dash)
	if err := o.sessionOptions.set("elect NAME", "election", args, dash, given); err != nil {
		return err
	}
	switch {
	case o.again && len(o.command) > 0:
		return usageError("--again does not take a command: let your service manager restart lockctl instead")
	case o.again && given("timeout"):
		return usageError("--again and --timeout are mutually exclusive")
	case given("listen") && o.listen == "":
		return usageError("--listen must not be empty")
	case given("pod-label") && o.podLabel == "":
		return usageError("--pod-label must not be empty")
	case !o.observe:
		return nil
	}
	for _, flag := range []string{"value", "priority", "release-when-asked", "timeout", "quiet", "ttl", "label", "link", "again", "listen", "pod-label"} {
		if given(flag) {
			return usageError("--observe and --%s are mutually exclusive", flag)
		}
	}
	if dash >= 0 {
		return usageError("--observe does not take a command")
	}
	return nil
}

// newElection makes an election on whatever the service has.
func newElection(s service, name string, o *election.Options) (*election.Election, error) {
	switch c := s.(type) {
	case *recipes.Client:
		return election.New(c, name, o)
	case *recipes.LeaseClient:
		return election.NewOnLeases(c, name, o)
	}
	return nil, usageError("%s does not support elections because it has no fencing tokens to use as terms", storeName(s))
}

// observe shows who leads until it is interrupted.
func (a *app) observe(ctx context.Context, name string) (err error) {
	ctx, c, err := a.look(ctx, untilSignal)
	if err != nil {
		return err
	}
	defer c.close(&err)
	e, err := newElection(c.service, name, nil)
	if err != nil {
		return err
	}
	lost := false
	for view, err := range e.Observe(ctx) {
		switch {
		case err != nil:
		case a.json():
			err = a.writeJSON(viewJSON(newElectionJSON(c.backend, c.service.Engine(), name, ""), view))
		case view.State == election.Unknown:
			a.say("%s is unreachable, retrying: %v", c.backend.name(), view.Err)
		default:
			if lost {
				a.say("%s is reachable again", c.backend.name())
			}
			_, err = fmt.Fprintf(a.Stdout, "%s  %s\n", time.Now().UTC().Format(lineTime), tellView(view))
		}
		if err != nil {
			return err
		}
		lost = view.State == election.Unknown
	}
	return nil
}

// tellView says who leads. The texts were written by another process.
func tellView(view election.View) string {
	if view.State != election.Led {
		return "no leader"
	}
	text := fmt.Sprintf("led by %s  term %d", termtext.Escape(view.Leader.Owner.String()), view.Leader.Term)
	if view.Leader.Value != "" {
		text += "  value " + termtext.Escape(strconv.Quote(view.Leader.Value))
	}
	return text
}

// viewJSON completes the event of a view.
func viewJSON(event electionJSON, view election.View) electionJSON {
	switch view.State {
	case election.Led:
		owner := view.Leader.Owner
		event.Event, event.Term, event.Value = "leader", statejson.Token(view.Leader.Term), view.Leader.Value
		event.Owner, event.Session, event.Since = &owner, view.Leader.Session, statejson.Time(view.Leader.Since)
	case election.Vacant:
		event.Event = "vacant"
	default:
		event.Event, event.Error = "unreachable", fmt.Sprint(view.Err)
	}
	return event
}
