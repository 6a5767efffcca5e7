package output

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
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
	return twoUnits(now.Sub(t))
}

// twoUnits formats a duration with its two largest units, such as "4m03s".
func twoUnits(d time.Duration) string {
	d = max(d, 0).Truncate(time.Second)
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", d/time.Minute, d%time.Minute/time.Second)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh%02dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%dd%02dh", d/(24*time.Hour), d%(24*time.Hour)/time.Hour)
}

// shortDuration is like twoUnits, but has subsecond precision below 10 seconds.
func shortDuration(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return twoUnits(d)
	case d >= time.Second:
		return fmt.Sprintf("%.1fs", d.Truncate(100*time.Millisecond).Seconds())
	}
	return fmt.Sprintf("%dms", d/time.Millisecond)
}

// spanText formats a duration that may be known only within bounds: "4m03s", "up to 2.0s" or "1.0s to 2.0s".
func spanText(s statejson.Span) string {
	least, most := shortDuration(s.Least), shortDuration(s.Most)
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
	return shortDuration(d)
}

// QuantileMillis returns the q-quantile of times, in milliseconds.
func QuantileMillis(times []time.Duration, q float64) float64 {
	sorted := slices.Sorted(slices.Values(times))
	return float64(sorted[int(q*float64(len(sorted)-1)+0.5)].Microseconds()) / 1000
}

// Millis formats a number of milliseconds.
func Millis(ms float64) string { return fmt.Sprintf("%.2f ms", ms) }

// Count formats a number with a noun, such as "1 waiter" or "2 waiters".
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// JoinWords joins one or more words as in "a, b and c".
func JoinWords(words []string, conjunction string) string {
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " " + conjunction + " " + words[last]
}

// maxCell is the maximum width of a table cell that contains text from another process.
const maxCell = 60

// clipCell escapes text from another process, and truncates it to fit in a table cell.
func clipCell(text string) string { return termtext.Clip(termtext.Escape(text), maxCell) }
