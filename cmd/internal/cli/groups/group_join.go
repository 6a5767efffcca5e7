package groups

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/recipes"
)

func newGroupJoinCommand(env *cmdutil.Env) *cobra.Command {
	o := joinOptions{}
	cmd := &cobra.Command{
		Use:   "join NAME [flags] [-- CMD ARGS...]",
		Short: "Join a group while a command runs",
		Long: `Join a group, run a command, and leave the group when the command and its child processes have exited.
Without a command, remain a member until interrupted.

The command receives LOCKCTL_NAME, LOCKCTL_ID (the member ID), LOCKCTL_OWNER and LOCKCTL_DEADLINE in its
environment. If the membership cannot be renewed, the command and its child processes receive SIGTERM
and then SIGKILL, before the other members see this member leave.

lockctl exits with the command's exit code, 128+n if signal n killed it, or:
   64  invalid input
   69  backend unavailable
   76  the membership was lost
   77  access denied
  126  command cannot be run
  127  command not found`,
		Example: `  lockctl group join web --meta '{"address": "10.0.0.7:8080"}' -- ./serve`,
		Args:    cmdline.NameArgs(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cmdline.ParseRunArgs(&o.Options, "group join NAME", "group", args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			if cmd.Flags().Changed("meta") {
				var err error
				o.metaJSON, err = cmdline.ReadValue(env, o.meta, o.text)
				if err != nil {
					return err
				}
			}
			return runGroupJoin(cmd.Context(), env, o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.meta, "meta", "", "metadata `VALUE` to publish, as JSON or plain text; \"-\" reads standard input")
	cmdline.AddTextFlag(flags, &o.text, "the value of --meta")
	cmdline.AddRunFlags(flags, &o.Options, "`DURATION` after which a crashed member is removed from the group")
	return cmd
}

// joinOptions are the flags and arguments of group join.
type joinOptions struct {
	runner.Options
	meta     string
	text     bool            // treat meta as a string even if it is valid JSON
	metaJSON json.RawMessage // meta, encoded; nil without --meta
}

// runGroupJoin joins the group, runs the command, and leaves the group.
func runGroupJoin(ctx context.Context, env *cmdutil.Env, o joinOptions) (err error) {
	r, err := runner.Start(ctx, env, o.Options, backend.Recipes)
	if err != nil {
		return err
	}
	defer r.Close(&err)
	group, err := r.Conn.Recipes.Group(o.Name)
	if err != nil {
		return err
	}
	var meta any // a nil RawMessage would make the interface non-nil
	if o.metaJSON != nil {
		meta = o.metaJSON
	}
	joining, stop := interrupt.OnSignal(ctx, r.Signals)
	m, err := runner.Acquire(joining, r, fmt.Sprintf("joining group %q", o.Name), func(ctx context.Context) (*recipes.Membership, error) {
		return group.Join(ctx, meta)
	})
	stop()
	if err != nil {
		return interrupt.Cause(joining, err)
	}
	err = interrupt.Err(joining) // a signal can arrive together with the membership
	if err == nil {
		err = useMembership(ctx, r, m, o)
	}
	return r.Release(err, runner.ReleaseTimeout, m.Leave, fmt.Sprintf("left group %q", o.Name))
}

// useMembership runs the command or, if there is none, waits for a signal.
func useMembership(ctx context.Context, r *runner.Runner, m *recipes.Membership, o joinOptions) error {
	l := runner.Lease{Lease: m, What: fmt.Sprintf("group %q", o.Name), Env: []string{"LOCKCTL_NAME=" + o.Name, "LOCKCTL_ID=" + m.ID()}}
	if len(r.Command) > 0 {
		r.Verbosef("joined %s as %s", l.What, m.ID())
		_, err := r.Run(l)
		return err
	}
	event := membershipJSON{Event: output.NewEvent(r.Conn, o.Name, "joined"), ID: m.ID()}
	if r.Env.JSON() {
		joined, owner := event, r.Conn.Recipes.Owner()
		joined.Owner, joined.Meta, joined.Deadline = &owner, o.metaJSON, m.Deadline().UTC()
		if err := output.WriteJSON(r.Env, joined); err != nil {
			return err
		}
	} else {
		r.Env.Logf("joined %s as %s; remaining a member until interrupted", l.What, m.ID())
	}
	lost := r.WaitForSignal(ctx, l)
	if lost == nil {
		return nil
	}
	event.Type, event.Time, event.Error = "lost", time.Now().UTC(), lost.Error()
	return cmp.Or(output.WriteIfJSON(r.Env, event), l.LostError(lost, ""))
}

// membershipJSON is an event in the JSON output of "lockctl group join" without a command.
//
// Values of "event":
//   - "joined": This process joined the group. Fields: "id", "owner", "meta", "deadline".
//   - "lost": The membership was lost. Fields: "id", "error".
type membershipJSON struct {
	output.Event
	ID       string          `json:"id"`                // the member's ID, which is never reused
	Owner    *recipes.Owner  `json:"owner,omitempty"`   // this process
	Meta     json.RawMessage `json:"meta,omitempty"`    // the member's metadata
	Deadline time.Time       `json:"deadline,omitzero"` // when the membership would be lost if lockctl stopped renewing it
	Error    string          `json:"error,omitempty"`   // why the membership was lost
}
