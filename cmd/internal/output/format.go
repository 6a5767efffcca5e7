package output

import (
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
)

// EventTimeLayout is the layout of the timestamp that starts each line of a stream of changes.
const EventTimeLayout = "2006-01-02T15:04:05.000Z"

// Time formats t in UTC, or returns "unknown" if t is zero.
func Time(t time.Time) string {
	if t.IsZero() {
		return "unknown"
	}
	return t.UTC().Format(time.RFC3339)
}

// timeOr is like Time, but returns otherwise if t is zero.
func timeOr(t time.Time, otherwise string) string {
	if t.IsZero() {
		return otherwise
	}
	return Time(t)
}

// Age formats the time from t until now, or returns "unknown" if t is zero.
func Age(t, now time.Time) string {
	if t.IsZero() {
		return "unknown"
	}
	return human.Compact(now.Sub(t))
}

// spanText formats a duration that may be known only within bounds: "4m03s", "up to 2.0s" or "1.0s to 2.0s".
func spanText(s statejson.Span) string {
	least, most := human.CompactPrecise(s.Least), human.CompactPrecise(s.Most)
	switch {
	case !s.Known:
		return ""
	case least == most:
		return most
	case s.Least == 0:
		return "up to " + most
	}
	return least + " to " + most
}

// percentile formats a percentile of a number of samples, or returns "–" if there are not enough samples.
func percentile(d time.Duration, of, enough int64) string {
	if of < enough {
		return "–"
	}
	return human.CompactPrecise(d)
}

// QuantileMillis returns the q-quantile of times, in milliseconds.
func QuantileMillis(times []time.Duration, q float64) float64 {
	return float64(human.Quantile(times, q).Microseconds()) / 1000
}

// Millis formats a number of milliseconds.
func Millis(ms float64) string { return fmt.Sprintf("%.2f ms", ms) }

// maxCell is the maximum width of a table cell that contains text from another process.
const maxCell = 60

// clipCell escapes text from another process, and truncates it to fit in a table cell.
func clipCell(text string) string { return termtext.Clip(termtext.Escape(text), maxCell) }
