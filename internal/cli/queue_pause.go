package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

func (a *app) queuePauseCommand() *cobra.Command {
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
		Args: arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			switch given := cmd.Flags().Changed; {
			case given("for") && given("until"):
				return usageError("specify either --for or --until, not both")
			case given("for") && o.For <= 0:
				return usageError("--for must be positive, not %v", o.For)
			case given("until"):
				if end, err = momentAfter(time.Now(), until); err != nil {
					return err
				}
			}
			return a.withQueue(cmd.Context(), args[0], briefly, func(ctx context.Context, c *connection, _ *queue) error {
				if !end.IsZero() {
					o.For = max(time.Until(end), time.Nanosecond)
				}
				if err := a.operator(c).Pause(ctx, args[0], o); err != nil {
					return err
				}
				objects, err := c.client.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindQueue}, Name: args[0]})
				if err != nil {
					return err
				}
				return a.writePause(newNamed(c.backend, c.client, args[0]), objects)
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
func (a *app) writePause(named namedJSON, objects []recipes.Object) error {
	var state recipes.QueueState
	for _, o := range objects {
		state, _ = o.State.(recipes.QueueState)
	}
	now := time.Now()
	if !state.Paused(now) {
		a.say("queue %q has already resumed", named.Name)
		return nil
	}
	working := state.Count(now)[recipes.ItemTaken]
	text := `until you run "lockctl queue resume"`
	if until := state.Pause.Until; !until.IsZero() {
		text = "until " + moment(until) + " (" + age(now, until.Add(time.Second/2)) + " from now)"
	}
	if working > 0 {
		text += "; " + count(working, "item") + " still in progress"
	}
	a.say("queue %q is paused %s", named.Name, text)
	for _, worker := range state.Pause.IgnoredBy {
		a.say("%s", heedless(worker))
	}
	return a.writeIfJSON(pauseJSON{named, *statejson.NewPause(state.Pause), working})
}

// heedless says that a worker does not heed a pause.
func heedless(worker recipes.Owner) string {
	return termtext.Escape(worker.String()) + " will keep claiming items because its version does not support pausing"
}

// unlessPaused is why a worker got no item within its time, and that the queue is paused if it is.
func (w worker) unlessPaused(ctx context.Context, err error) error {
	if e := (*exit)(nil); !errors.As(err, &e) || e.code != exitNotAcquired {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	pause, unread := w.queue.Paused(ctx)
	if unread != nil || pause == nil {
		return err
	}
	return &exit{exitNotAcquired, fmt.Errorf("%w; the queue is %s", err, termtext.Escape(pause.String()))}
}

// pauseJSON is what queue pause writes.
type pauseJSON struct {
	namedJSON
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
		return at, usageError("--until %q is not a valid time: use a value such as 15:30, \"2026-03-01 15:30\" or 2026-03-01T15:30:00Z", text)
	case !at.After(now):
		return at, usageError("--until %s is in the past", text)
	}
	return at, nil
}

func (a *app) queueResumeCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "resume NAME",
		Short:   "Resume a paused queue",
		Long:    `Resume a paused queue. Workers continue immediately. Resuming a queue that is not paused has no effect.`,
		Example: `  lockctl queue resume emails`,
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			return a.withQueue(cmd.Context(), args[0], briefly, func(ctx context.Context, c *connection, _ *queue) error {
				pause, err := a.operator(c).Resume(ctx, args[0], "")
				if err != nil {
					return err
				}
				if pause == nil {
					a.say("queue %q was not paused", args[0])
				}
				return a.writeIfJSON(resumeJSON{newNamed(c.backend, c.client, args[0]), pause != nil})
			})
		},
	}
}

// resumeJSON is what queue resume writes.
type resumeJSON struct {
	namedJSON
	Resumed bool `json:"resumed"` // it was paused
}
