package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// busiestHours is how many hours stats shows to people.
const busiestHours = 5

// outcomeSample is the maximum number of holds that stats reads to count unknown outcomes.
const outcomeSample = 10_000

func (a *app) statsCommand() *cobra.Command {
	var o recordOptions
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
		Args: arguments(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			q, err := o.query(cmd)
			if err != nil {
				return err
			}
			q.Prefix = argument(args)
			return a.stats(cmd.Context(), o.record, q)
		},
	}
	o.add(cmd)
	return cmd
}

func (a *app) stats(ctx context.Context, from recordFlag, q record.Query) (err error) {
	ctx, r, err := a.openRecord(ctx, from)
	if err != nil {
		return err
	}
	defer r.close(&err)
	q.Backend = r.backend
	s, err := r.source.Stats(ctx, q)
	if err != nil {
		return err
	}
	switch a.output {
	case formatJSON:
		err = a.writeJSON(statejson.NewStats(s))
	case formatCSV:
		err = a.writeStatsSheet(statejson.NewStats(s))
	default:
		err = a.writeStats(s, unknownOutcomes(ctx, r.source, q))
	}
	if err == nil {
		a.explainHistory(ctx, r, q, holdEntries, s.Holds+s.GaveUp > 0)
	}
	return err
}

// unknownOutcomes describes how many holds ended in an unknown way, or returns "" if it finds none. [record.Stats] has no
// such count, so it reads the newest holds. The result is a lower bound if it cannot read all of them.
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

// statsSummary returns the first line of the text output. It omits outcomes whose count is zero, because most stores do not
// report them, so zero could mean unknown.
func statsSummary(s record.Stats, unknown string) string {
	parts := []string{count(int(s.Holds), "hold")}
	if s.Broken > 0 {
		parts = append(parts, fmt.Sprintf("%d broken", s.Broken))
	}
	if s.Expired > 0 {
		parts = append(parts, fmt.Sprintf("%d lost when a session ended", s.Expired))
	}
	if unknown != "" {
		parts = append(parts, unknown)
	}
	if s.GaveUp > 0 {
		parts = append(parts, count(int(s.GaveUp), "abandoned wait"))
	}
	return strings.Join(parts, ", ")
}

// writeStats writes stats for people. unknown is the result of unknownOutcomes.
func (a *app) writeStats(s record.Stats, unknown string) error {
	fmt.Fprintln(a.Stdout, statsSummary(s, unknown))
	times := termtext.Table{Header: []string{"", "SAMPLES", "MEAN", "P50", "P99", "MAX"}, Right: []bool{false, true, true, true, true, true}}
	for _, row := range []struct {
		head string
		record.Times
	}{{"wait time", s.Waits}, {"hold time", s.Held}} {
		if row.Count > 0 {
			times.Rows = append(times.Rows, []string{
				row.head, strconv.FormatInt(row.Count, 10), short(row.Mean), percentile(row.P50, row.Count, statejson.EnoughForP50),
				percentile(row.P99, row.Count, statejson.EnoughForP99), short(row.Most),
			})
		}
	}
	hours := termtext.Table{Header: []string{"BUSIEST HOUR", "HOLDS"}, Right: []bool{false, true}}
	busy := slices.SortedStableFunc(slices.Values(s.Hours), func(a, b record.Hour) int { return cmp.Compare(b.Holds, a.Holds) })
	for _, h := range busy[:min(busiestHours, len(busy))] {
		hours.Rows = append(hours.Rows, []string{moment(h.Start), strconv.FormatInt(h.Holds, 10)})
	}
	names := table[record.Name]{rows: s.Names, columns: []recordColumn[record.Name]{
		{head: "NAME", cell: func(n record.Name) string { return termtext.Escape(n.Name) }},
		{head: "KIND", cell: func(n record.Name) string { return termtext.Escape(string(n.Kind)) }},
		{head: "BACKEND", varies: true, cell: func(n record.Name) string { return termtext.Escape(n.Backend) }},
		{head: "HOLDS", right: true, cell: func(n record.Name) string { return strconv.FormatInt(n.Holds, 10) }},
	}}
	for _, t := range []termtext.Table{times, hours, names.layOut()} {
		if len(t.Rows) == 0 {
			continue
		}
		fmt.Fprintln(a.Stdout)
		if err := t.Write(a.Stdout); err != nil {
			return err
		}
	}
	return nil
}

// percentile is "–" if it is of fewer durations than are enough.
func percentile(d time.Duration, of, enough int64) string {
	if of < enough {
		return "–"
	}
	return short(d)
}

// writeStatsSheet writes a figure a row, with what it is of.
func (a *app) writeStatsSheet(s statejson.Stats) error {
	w := a.newSheet("figure", "backend", "kind", "name", "hour", "value")
	figure := func(name, value string) { _ = w.write([]string{name, "", "", "", "", value}) } // flush has the error
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	figure("holds", number(s.Holds))
	figure("gave_up", number(s.GaveUp))
	figure("broken", number(s.Broken))
	figure("expired", number(s.Expired))
	for _, t := range []struct {
		name string
		statejson.Times
	}{{"waited", s.Waited}, {"held", s.Held}} {
		figure(t.name+"_count", number(t.Count))
		for _, f := range []struct {
			name  string
			value statejson.Seconds
		}{{"mean", t.Mean}, {"p50", t.P50}, {"p99", t.P99}, {"most", t.Most}} {
			figure(t.name+"_"+f.name, secondsCell(f.value))
		}
	}
	for _, h := range s.Hours {
		_ = w.write([]string{"hour", "", "", "", timeCell(h.Start), number(h.Holds)})
	}
	for _, n := range s.Names {
		_ = w.write([]string{"name", n.Backend, n.Kind, n.Name, "", number(n.Holds)})
	}
	return w.flush()
}
