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
		Use:   "elect NAME [-- CMD ARGS...]",
		Short: "Run a command on the one that is elected leader",
		Long: `Wait in line until elected leader, run a command while leading, and resign when
the command and all that it has started have ended. Without a command, lead
until interrupted. With --observe, show who leads, and every change, instead.
With --release-when-asked, step down when someone runs lockctl ask.

The command finds LOCKCTL_NAME, LOCKCTL_TERM (the fencing token, which grows from leader
to leader), LOCKCTL_OWNER and LOCKCTL_DEADLINE in its environment. If the lead is about to
be lost, the command and all that it has started get TERM, then KILL before another can be
elected.

Exit code: the command's own, 128+n if signal n ended it, or
   64 bad input                     76 lead lost
   69 service unavailable           77 access denied
   75 not elected within --timeout, or someone took the place in line away
  126 command can't be run         127 command not found`,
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
	flags.BoolVar(&o.observe, "observe", false, "show who leads until interrupted, and be no candidate")
	flags.StringVar(&o.value, "value", "", "`TEXT` that observers see while this one leads, such as an address")
	flags.IntVar(&o.priority, "priority", 0, "candidates of a higher `NUMBER` are elected first; no leader is deposed")
	flags.BoolVar(&o.releaseWhenAsked, "release-when-asked", false, "end the command with TERM, and resign, when someone asks (lockctl ask)")
	flags.BoolVar(&o.again, "again", false, "without a command: campaign again when the lead has ended, as a sidecar does")
	flags.StringVar(&o.listen, "listen", "", "serve /leader, /healthz and /resign at `ADDRESS`, such as :8701")
	flags.StringVar(&o.podLabel, "pod-label", "", "in Kubernetes: have the label `KEY=VALUE` on the leader's pod, for a Service")
	waitFlags(flags, &o.timeout)
	o.flags(flags, "another is elected `DURATION` after the leader died")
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
		return usageError("--again runs no command: let the service manager start lockctl again")
	case o.again && given("timeout"):
		return usageError("--again and --timeout exclude each other")
	case given("listen") && o.listen == "":
		return usageError("--listen is empty")
	case given("pod-label") && o.podLabel == "":
		return usageError("--pod-label is empty")
	case !o.observe:
		return nil
	}
	for _, flag := range []string{"value", "priority", "release-when-asked", "timeout", "quiet", "ttl", "label", "link", "again", "listen", "pod-label"} {
		if given(flag) {
			return usageError("--observe and --%s exclude each other", flag)
		}
	}
	if dash >= 0 {
		return usageError("--observe runs no command")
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
	return nil, usageError("%s can't elect: its locks have no fencing tokens, which terms are made of", s.Engine())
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
			a.say("%s can't be reached, trying again: %v", c.backend.name(), view.Err)
		default:
			if lost {
				a.say("%s is reached again", c.backend.name())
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
