package history

import (
	"context"
	"slices"
	"time"

	"github.com/lockctl/lockctl/record"
)

// A Coverage describes when the events of a backend were recorded. Outside those periods, the absence of a hold does not
// prove that a lock was free.
type Coverage struct {
	recorded, outages []Period // each in order, without overlaps
	Exact             bool     // the store reports every hold, however short
	Observed          bool     // this process has followed the backend; until then, Exact is false for every store
}

// Includes reports whether the backend was recorded at the given time.
func (c Coverage) Includes(at time.Time) bool {
	return slices.ContainsFunc(c.recorded, func(p Period) bool { return p.Contains(at) })
}

// Gaps returns the parts of p that were not recorded, including outages and any part in the future.
func (c Coverage) Gaps(p Period) (gaps []Period) {
	first, _ := slices.BinarySearchFunc(c.recorded, p.From, func(seen Period, from time.Time) int { return seen.Until.Compare(from) })
	for _, seen := range c.recorded[first:] {
		if !seen.From.Before(p.Until) {
			break
		}
		if seen.From.After(p.From) {
			gaps = append(gaps, Period{From: p.From, Until: seen.From})
		}
		p.From = seen.Until
	}
	if p.From.Before(p.Until) {
		gaps = append(gaps, Period{From: p.From, Until: p.Until})
	}
	return gaps
}

// Interrupted returns how much of p was not recorded. It ignores the time before the first recorded period, because
// earlier releases recorded holds without storing coverage.
func (c Coverage) Interrupted(p Period) (total time.Duration) {
	if len(c.recorded) > 0 {
		for _, gap := range c.Gaps(Period{From: later(p.From, c.recorded[0].From), Until: p.Until}) {
			total += gap.Length()
		}
	}
	return total
}

// Outages returns the periods that overlap p, in which a console could not reach the backend and no other recorded it.
func (c Coverage) Outages(p Period) (outages []Period) {
	for _, outage := range c.outages {
		outages = append(outages, c.Gaps(outage)...)
	}
	return slices.DeleteFunc(outages, func(outage Period) bool { return !outage.Overlaps(p) })
}

// Coverage returns what this process has observed of the backend, up to now. Nothing counts as recorded while writes
// fail, because observed holds may then be missing from the database.
func (w *Writer) Coverage(now time.Time) Coverage {
	report, healthy := w.observer.Report(now), w.Healthy()
	if report.Live {
		report.Periods[len(report.Periods)-1].Until = now
	}
	c := Coverage{Exact: report.Exact}
	for _, p := range report.Periods {
		c.Observed = c.Observed || !p.Outage
		if p.Outage {
			c.outages = append(c.outages, Period{From: p.From, Until: p.Until})
		} else if healthy {
			c.recorded = append(c.recorded, Period{From: p.From, Until: p.Until})
		}
	}
	return c
}

// ReadCoverage is like Coverage, but adds what other and earlier processes have stored for a period, and removes what
// retention has deleted.
func (w *Writer) ReadCoverage(ctx context.Context, p Period, now time.Time) (Coverage, error) {
	c := w.Coverage(now)
	db, ok := w.Database.(interface {
		Coverage(ctx context.Context, backend string, p record.Period) (record.Coverage, error)
	})
	if !ok {
		return c, nil
	}
	if !p.At.IsZero() {
		p.From, p.Until = earlier(p.From, p.At), later(p.Until, p.At)
	}
	stored, err := db.Coverage(ctx, w.HistoryName, record.Period{From: p.From, Until: p.Until})
	c.recorded, c.outages = union(c.recorded, stored.Recorded, stored.Trimmed), union(c.outages, stored.Outages, stored.Trimmed)
	return c, err
}

// union merges periods, and drops everything before start.
func union(all []Period, stored []record.Period, start time.Time) (merged []Period) {
	for _, p := range stored {
		all = append(all, Period{From: p.From, Until: p.Until})
	}
	slices.SortFunc(all, func(a, b Period) int { return a.From.Compare(b.From) })
	for _, p := range all {
		switch last := len(merged) - 1; {
		case p.Until.Before(start):
		case last >= 0 && !p.From.After(merged[last].Until):
			merged[last].Until = later(merged[last].Until, p.Until)
		default:
			merged = append(merged, Period{From: later(p.From, start), Until: p.Until})
		}
	}
	return merged
}
