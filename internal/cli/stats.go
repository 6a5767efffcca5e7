package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/history"
	"github.com/lockctl/lockctl/internal/cli/output"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// outcomeSample is the maximum number of holds that stats reads to count unknown outcomes.
const outcomeSample = 10_000

func newStatsCommand(env *cmdutil.Env) *cobra.Command {
	var o historyOptions
	cmd := &cobra.Command{
		Use:   "stats [PREFIX]",
		Short: "Summarize wait times and hold times",
		Long: `Summarize the history: wait times, hold times, the number of lost holds, and the busiest hours and
objects. With PREFIX, include only the objects whose names start with PREFIX.

A wait or hold is excluded from the timing statistics unless
its exact start and end times were recorded. P50 is shown for 5 or more samples, and P99
for 100 or more. Most stores do not report how a hold or a wait ended (for example,
released or lost), so the text output omits outcomes with a count of zero.

` + historySourceHelp,
		Example: `  lockctl stats jobs/ --since 24h
  lockctl stats --kind election --since 2026-12-01 --until 2027-01-01 -o json`,
		Args: nameArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			q, err := o.query(env, cmd)
			if err != nil {
				return err
			}
			q.Prefix = optionalArg(args)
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
		err = output.WriteStats(env, s, unknownOutcomes(ctx, r, q))
	}
	if err == nil {
		explainHistory(ctx, env, r, q, holdEntries, s.Holds+s.GaveUp > 0)
	}
	return err
}

// unknownOutcomes describes how many holds ended in an unknown way, or returns "" if it finds none. [record.Stats] has
// no such count, so it reads the newest holds. The result is a lower bound if it cannot read all of them.
func unknownOutcomes(ctx context.Context, source record.Source, q record.Query) string {
	q.Limit = outcomeSample + 1
	read, unknown, bound := 0, 0, ""
	for h, err := range source.Holds(ctx, q) {
		if read++; err != nil || read > outcomeSample {
			bound = "at least "
			break
		}
		if !h.Granted.IsZero() && h.End == recipes.EndUnknown {
			unknown++
		}
	}
	if unknown == 0 {
		return ""
	}
	return fmt.Sprintf("%s%d with an unknown outcome", bound, unknown)
}
