package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/output"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

func newQueuePauseCommand(env *cmdutil.Env) *cobra.Command {
	var o recipes.PauseOptions
	var until string
	var end time.Time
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
		Args: nameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			switch given := cmd.Flags().Changed; {
			case given("for") && given("until"):
				return cmdutil.UsageErrorf("specify either --for or --until, not both")
			case given("for") && o.For <= 0:
				return cmdutil.UsageErrorf("--for must be positive, not %v", o.For)
			case given("until"):
				if end, err = momentAfter(time.Now(), until); err != nil {
					return err
				}
			}
			return withQueue(cmd.Context(), env, args[0], backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, _ *queue) error {
				if !end.IsZero() {
					o.For = max(time.Until(end), time.Nanosecond)
				}
				if err := newOperator(env, c).Pause(ctx, args[0], o); err != nil {
					return err
				}
				objects, err := c.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindQueue}, Name: args[0]})
				if err != nil {
					return err
				}
				return writePause(env, output.NewHeader(c, args[0]), objects)
			})
		},
	}
	flags := cmd.Flags()
	flags.DurationVar(&o.For, "for", 0, "resume automatically after this `DURATION` (default: stay paused until resumed)")
	flags.StringVar(&until, "until", "", "resume automatically at this `TIME`, such as 15:30 or \"2026-03-01 15:30\" (local time), or 2026-03-01T15:30:00Z")
	flags.StringVar(&o.Reason, "reason", "", "`TEXT`: reason to show in listings, the console and the audit log")
	return cmd
}

// writePause tells how a queue is that was paused.
func writePause(env *cmdutil.Env, named output.Header, objects []recipes.Object) error {
	var state recipes.QueueState
	for _, o := range objects {
		state, _ = o.State.(recipes.QueueState)
	}
	now := time.Now()
	if !state.Paused(now) {
		env.Logf("queue %q has already resumed", named.Name)
		return nil
	}
	working := state.Count(now)[recipes.ItemTaken]
	text := `until you run "lockctl queue resume"`
	if until := state.Pause.Until; !until.IsZero() {
		text = "until " + output.Time(until) + " (" + output.Age(now, until.Add(time.Second/2)) + " from now)"
	}
	if working > 0 {
		text += "; " + output.Count(working, "item") + " still in progress"
	}
	env.Logf("queue %q is paused %s", named.Name, text)
	for _, worker := range state.Pause.IgnoredBy {
		env.Logf("%s", output.PauseIgnored(worker))
	}
	return output.WriteIfJSON(env, queuePauseJSON{named, *statejson.NewPause(state.Pause), working})
}

// queuePauseJSON is what queue pause writes.
type queuePauseJSON struct {
	output.Header
	statejson.Pause
	Working int `json:"working"` // items that workers have
}

// untilForms are the forms of a moment that people type. Without a zone they are by the local clock, and
// without a date the next such moment.
var untilForms = []struct {
	layout string
	dated  bool
}{
	{time.RFC3339, true}, {"2006-01-02T15:04Z07:00", true},
	{"2006-01-02 15:04:05", true}, {"2006-01-02 15:04", true}, {"2006-01-02T15:04:05", true}, {"2006-01-02T15:04", true},
	{"15:04:05", false}, {"15:04", false}, {"15:04Z07:00", false},
}

// momentAfter is the moment after now that someone has typed: in one of those forms, or as a duration.
func momentAfter(now time.Time, text string) (time.Time, error) {
	left, err := time.ParseDuration(text)
	at := now.Add(left)
	for _, form := range untilForms {
		if err == nil {
			break
		}
		if at, err = time.ParseInLocation(form.layout, text, now.Location()); err != nil || form.dated {
			continue
		}
		year, month, day := now.In(at.Location()).Date()
		clock := at
		for at = now; !at.After(now); day++ {
			at = time.Date(year, month, day, clock.Hour(), clock.Minute(), clock.Second(), 0, clock.Location())
		}
	}
	switch {
	case err != nil:
		return at, cmdutil.UsageErrorf("--until %q is not a valid time: use a value such as 15:30, \"2026-03-01 15:30\" or 2026-03-01T15:30:00Z", text)
	case !at.After(now):
		return at, cmdutil.UsageErrorf("--until %s is in the past", text)
	}
	return at, nil
}

func newQueueResumeCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "resume NAME",
		Short:   "Resume a paused queue",
		Long:    `Resume a paused queue. Workers continue immediately. Resuming a queue that is not paused has no effect.`,
		Example: `  lockctl queue resume emails`,
		Args:    nameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			return withQueue(cmd.Context(), env, args[0], backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, _ *queue) error {
				pause, err := newOperator(env, c).Resume(ctx, args[0], "")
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

// resumeJSON is what queue resume writes.
type resumeJSON struct {
	output.Header
	Resumed bool `json:"resumed"` // it was paused
}
