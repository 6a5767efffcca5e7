package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

func (a *app) queueShowCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "show NAME ID",
		Short: "Show an item and its failed attempts",
		Long: `Show the value of an item or dead letter, and its last 10 failed attempts. Each attempt includes the
command's exit code and the last 2 KiB of its standard error.

Exits with code 75 if the item does not exist.`,
		Example: `  lockctl queue show emails 4f2b`,
		Args:    values("queue show NAME ID", 2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withQueue(cmd.Context(), args[0], whileAnswering, func(ctx context.Context, c *connection, q *queue) error {
				item, err := q.Item(ctx, args[1])
				switch {
				case errors.Is(err, recipes.ErrConflict):
					return &exit{exitNotAcquired, fmt.Errorf("queue %q has no item %s", args[0], args[1])}
				case err != nil:
					return err
				case a.json():
					return a.writeItems(newNamed(c.backend, c.client, args[0]), []queuedItem{item}, time.Now())
				}
				return writeItem(a.Stdout, item, time.Now())
			})
		},
	}
}

// everyItem lists the items of a queue, dead letters last.
func everyItem(ctx context.Context, q *queue) ([]queuedItem, error) {
	items, err := q.List(ctx)
	if err != nil {
		return nil, err
	}
	dead, err := q.DeadLetters(ctx)
	return append(items, dead...), err
}

// writeItem writes all that is known of an item, for people.
func writeItem(w io.Writer, item queuedItem, now time.Time) error {
	var b strings.Builder
	state := string(item.State(now))
	if item.Dead != "" {
		state = "a dead letter: " + item.Dead
	}
	fmt.Fprintf(&b, "item %s is %s", termtext.Escape(item.ID), termtext.Escape(state))
	fmt.Fprintf(&b, "\nadded at %s by %s\n\n%s\n", moment(item.At), termtext.Escape(item.By.String()), termtext.Escape(briefValue(item.Raw)))
	for _, f := range item.Failures {
		fmt.Fprintf(&b, "\nattempt %d by %s failed at %s: %s\n", f.Attempt, termtext.Escape(f.By.String()), moment(f.At), termtext.Escape(f.Error))
		for line := range strings.Lines(f.Output) {
			fmt.Fprintf(&b, "  %s\n", termtext.Escape(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    ")))
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}
