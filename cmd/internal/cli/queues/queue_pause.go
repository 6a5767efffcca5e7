package queues

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

func newQueuePauseCommand(env *cmdutil.Env) *cobra.Command {
	var o recipes.PauseOptions
	var end cmdline.EndFlags
	cmd := &cobra.Command{
		Use:   "pause NAME",
		Short: "Pause delivery to all workers",
		Long: `Stop delivering items until you run "lockctl queue resume", or until the time set by --for or --until.
Idle workers wait, items that are already claimed are not affected, and you can still add items.
Pausing a paused queue replaces the end time and the reason.

Workers that run a version without pause support keep claiming items. The command lists any such
workers that it detects.`,
		Example: `  lockctl queue pause emails --reason "new mail server"
  lockctl queue pause emails --for 90m
  lockctl queue pause emails --until 15:30`,
		Args: cmdline.NameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			until, err := end.Parse(env, cmd.Flags().Changed)
			if err != nil {
				return err
			}
			return withQueue(cmd.Context(), env, args[0], backend.Connect, backend.WhileResponsive, func(ctx context.Context, c *backend.Conn, _ *queue) error {
				o.For = end.Duration
				if o.For == 0 && !until.IsZero() {
					o.For = max(time.Until(until), time.Nanosecond)
				}
				pauseCtx, cancel := context.WithTimeout(ctx, c.Timeout())
				defer cancel()
				if err := cmdrun.NewOperator(env, c).Pause(pauseCtx, args[0], o); err != nil {
					return err
				}
				objects, err := c.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindQueue}, Name: args[0], SummarizeAbove: recipes.LargeQueue})
				if err != nil {
					return err
				}
				return writePause(env, output.NewHeader(c, args[0]), objects)
			})
		},
	}
	flags := cmd.Flags()
	end.AddTo(flags, "resume")
	flags.StringVar(&o.Reason, "reason", "", "`TEXT`: reason to show in listings, the console and the audit log")
	return cmd
}

// writePause reports the state of a queue that has just been paused.
func writePause(env *cmdutil.Env, header output.Header, objects []recipes.Object) error {
	var state recipes.QueueState
	for _, o := range objects {
		state, _ = o.State.(recipes.QueueState)
	}
	now := time.Now()
	if !state.Paused(now) {
		env.Logf("queue %q has already resumed", header.Name)
		return nil
	}
	inProgress := state.Count(now)[recipes.ItemTaken]
	text := `until you run "lockctl queue resume"`
	if until := state.Pause.Until; !until.IsZero() {
		text = "until " + output.Time(until) + " (" + output.Age(now, until.Add(time.Second/2)) + " from now)"
	}
	if inProgress > 0 {
		text += "; " + human.Count(inProgress, "item") + " still in progress"
	}
	env.Logf("queue %q is paused %s", header.Name, text)
	for _, worker := range state.Pause.IgnoredBy {
		env.Logf("%s", output.PauseIgnored(worker))
	}
	return output.WriteIfJSON(env, queuePauseJSON{header, *statejson.NewPause(state.Pause), inProgress})
}

// queuePauseJSON is the JSON output of "lockctl queue pause".
type queuePauseJSON struct {
	output.Header
	statejson.Pause
	Working int `json:"working"` // the number of items still in progress
}

func newQueueResumeCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "resume NAME",
		Short:   "Resume a paused queue",
		Long:    `Resume a paused queue. Workers continue immediately. Resuming a queue that is not paused has no effect.`,
		Example: `  lockctl queue resume emails`,
		Args:    cmdline.NameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			return withQueue(cmd.Context(), env, args[0], backend.Connect, backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, _ *queue) error {
				pause, err := cmdrun.NewOperator(env, c).Resume(ctx, args[0], "")
				if err != nil {
					return err
				}
				if pause == nil {
					env.Logf("queue %q was not paused", args[0])
				}
				return output.WriteIfJSON(env, resumeJSON{output.NewHeader(c, args[0]), pause != nil})
			})
		},
	}
}

// resumeJSON is the JSON output of "lockctl queue resume".
type resumeJSON struct {
	output.Header
	Resumed bool `json:"resumed"` // true if the queue had been paused
}
