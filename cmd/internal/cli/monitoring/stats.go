package monitoring

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/history"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/record"
)

// NewStatsCommand returns "lockctl stats".
func NewStatsCommand(env *cmdutil.Env) *cobra.Command {
	var o historyOptions
	cmd := &cobra.Command{
		Use:   "stats [PREFIX]",
		Short: "Summarize wait times and hold times",
		Long: `Summarize the history: wait times, hold times, the number of lost holds, and the busiest hours and
objects. With PREFIX, include only the objects whose names start with PREFIX.

A wait or hold is excluded from the timing statistics unless
its exact start and end times were recorded. P50 is shown for 5 or more samples, and P99
for 100 or more. In a history of 100,000 holds or more, they can be approximate (within 0.4%)
and are then marked with ~. Most stores do not report how a hold or a wait ended (for example,
released or lost), so the text output omits outcomes with a count of zero.

` + historySourceHelp,
		Example: `  lockctl stats jobs/ --since 24h
  lockctl stats --kind election --since 2026-12-01 --until 2027-01-01 -o json`,
		Args: cmdline.NameArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			q, err := o.query(env, cmd)
			if err != nil {
				return err
			}
			q.Prefix = cmdline.OptionalArg(args)
			return runStats(cmd.Context(), env, o.record, q)
		},
	}
	o.addFlags(cmd)
	return cmd
}

func runStats(ctx context.Context, env *cmdutil.Env, sourceURL string, q record.Query) (err error) {
	ctx, r, err := history.Open(ctx, env, sourceURL)
	if err != nil {
		return err
	}
	defer r.Close(&err)
	q.Backend = r.Backend
	s, err := r.Stats(ctx, q)
	if err != nil {
		return err
	}
	switch env.Format {
	case cmdutil.FormatJSON:
		err = output.WriteJSON(env, statejson.NewStats(s))
	case cmdutil.FormatCSV:
		err = output.WriteStatsCSV(env, statejson.NewStats(s))
	default:
		err = output.WriteStats(env, s)
	}
	if err == nil {
		explainHistory(ctx, env, r, q, holdEntries, s.Holds+s.GaveUp > 0)
	}
	return err
}
