package output

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/format/statecsv"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/record"
)

// busiestHours is the number of hours that the text output lists.
const busiestHours = 5

// statsSummary returns the first line of the text output. It omits outcomes whose count is zero, because most stores do not
// report them, so zero could mean unknown.
func statsSummary(s record.Stats) string {
	parts := []string{human.Count(int(s.Holds), "hold")}
	if s.Broken > 0 {
		parts = append(parts, fmt.Sprintf("%d broken", s.Broken))
	}
	if s.Expired > 0 {
		parts = append(parts, fmt.Sprintf("%d lost when a session ended", s.Expired))
	}
	if s.Unknown > 0 {
		parts = append(parts, fmt.Sprintf("%d with an unknown outcome", s.Unknown))
	}
	if s.GaveUp > 0 {
		parts = append(parts, human.Count(int(s.GaveUp), "abandoned wait"))
	}
	return strings.Join(parts, ", ")
}

// WriteStats writes statistics as text.
func WriteStats(env *cmdutil.Env, s record.Stats) error {
	fmt.Fprintln(env.Stdout, statsSummary(s))
	times := termtext.Table{Header: []string{"", "SAMPLES", "MEAN", "P50", "P99", "MAX"}, AlignRight: []bool{false, true, true, true, true, true}}
	for _, row := range []struct {
		header string
		record.Times
	}{{"wait time", s.Waits}, {"hold time", s.Held}} {
		if row.Count > 0 {
			times.Rows = append(times.Rows, []string{
				row.header, strconv.FormatInt(row.Count, 10), human.CompactPrecise(row.Mean), markedPercentile(row.Times, row.P50, human.MinSamplesP50),
				markedPercentile(row.Times, row.P99, human.MinSamplesP99), human.CompactPrecise(row.Most),
			})
		}
	}
	hours := termtext.Table{Header: []string{"BUSIEST HOUR", "HOLDS"}, AlignRight: []bool{false, true}}
	busy := slices.SortedStableFunc(slices.Values(s.Hours), func(a, b record.Hour) int { return cmp.Compare(b.Holds, a.Holds) })
	for _, h := range busy[:min(busiestHours, len(busy))] {
		hours.Rows = append(hours.Rows, []string{Time(h.Start), strconv.FormatInt(h.Holds, 10)})
	}
	names := table[record.Name]{rows: s.Names, columns: []column[record.Name]{
		{header: "NAME", cell: func(n record.Name) string { return termtext.Escape(n.Name) }},
		{header: "KIND", cell: func(n record.Name) string { return termtext.Escape(string(n.Kind)) }},
		{header: "BACKEND", hideIfUniform: true, cell: func(n record.Name) string { return termtext.Escape(n.Backend) }},
		{header: "HOLDS", right: true, cell: func(n record.Name) string { return strconv.FormatInt(n.Holds, 10) }},
	}}
	if err := writeTables(env.Stdout, times, hours, names.render()); err != nil || !s.Waits.Approximate && !s.Held.Approximate {
		return err
	}
	_, err := fmt.Fprintln(env.Stdout, "\nPercentiles marked with ~ are approximate, within 0.4%.")
	return err
}

// markedPercentile formats one of t's percentiles, and marks it if it is approximate.
func markedPercentile(t record.Times, value time.Duration, minSamples int64) string {
	text := percentile(value, t.Count, minSamples)
	if t.Approximate && t.Count >= minSamples {
		return "~" + text
	}
	return text
}

// WriteStatsCSV writes statistics as CSV, with one figure per row.
func WriteStatsCSV(env *cmdutil.Env, s statejson.Stats) error {
	w := statecsv.NewWriter(env.Stdout, "figure", "backend", "kind", "name", "hour", "value")
	figure := func(name, value string) { _ = w.Write([]string{name, "", "", "", "", value}) } // Flush returns the error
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
			figure(t.name+"_"+f.name, statecsv.Seconds(f.value))
		}
	}
	figure("unknown", number(s.Unknown))
	if s.Waited.Approximate {
		figure("waited_approximate", "1")
	}
	if s.Held.Approximate {
		figure("held_approximate", "1")
	}
	for _, h := range s.Hours {
		_ = w.Write([]string{"hour", "", "", "", statecsv.Time(h.Start), number(h.Holds)})
	}
	for _, n := range s.Names {
		_ = w.Write([]string{"name", n.Backend, n.Kind, n.Name, "", number(n.Holds)})
	}
	return w.Flush()
}
