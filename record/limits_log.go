package record

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// logInterval limits how often a message repeats. A full history deletes something in almost every pass.
const logInterval = time.Hour

// A trimLog reports what the limits delete. It announces the first deletion of each kind, logs its total, and then logs
// hourly totals.
type trimLog struct {
	log    func(message string) // nil discards the messages
	uptime time.Duration        // at the start of the current pass

	expiredHolds, expiredActs, surplusHolds, surplusActs deletions

	quietUntil map[string]time.Duration // the uptime before which a warning is not repeated, by topic
}

func newTrimLog(o *Options) trimLog {
	expired := "older than keep=" + durationText(o.Keep)
	return trimLog{
		log:          o.Log,
		expiredHolds: deletions{singular: "hold", plural: "holds", reason: expired},
		expiredActs:  deletions{singular: "audit entry", plural: "audit entries", reason: expired},
		surplusHolds: deletions{singular: "hold", plural: "holds", reason: "to stay within size=" + sizeText(o.Size)},
		surplusActs:  deletions{singular: "audit entry", plural: "audit entries", reason: fmt.Sprint("to keep at most ", maxActs)},
		quietUntil:   map[string]time.Duration{},
	}
}

// A deletions value counts the rows of one kind that were deleted for one reason and are not logged yet.
type deletions struct {
	singular, plural, reason string
	announced                bool
	rows                     int
	first, last              int64
	latest                   int64 // like last, but includes the rows that are logged
	quietUntil               time.Duration
}

func (t *deletions) add(at int64) {
	if t.rows == 0 {
		t.first, t.last = at, at
	}
	t.rows, t.first, t.last = t.rows+1, min(t.first, at), max(t.last, at)
	t.latest = max(t.latest, at)
}

func (l *trimLog) printf(format string, args ...any) {
	if l.log != nil {
		l.log(fmt.Sprintf(format, args...))
	}
}

// announce logs a message before the first deletion of a kind.
func (l *trimLog) announce(kind *deletions, format string, args ...any) {
	if !kind.announced {
		kind.announced = true
		l.printf(format, args...)
	}
}

// warn logs a message unless one on the same topic was logged recently.
func (l *trimLog) warn(topic, format string, args ...any) {
	if l.uptime >= l.quietUntil[topic] {
		l.quietUntil[topic] = l.uptime + logInterval
		l.printf(format, args...)
	}
}

// flushDue logs the deletions that were not logged recently.
func (l *trimLog) flushDue() { l.flushAt(l.uptime) }

// flush logs all pending deletions.
func (l *trimLog) flush() { l.flushAt(math.MaxInt64) }

func (l *trimLog) flushAt(uptime time.Duration) {
	for _, t := range []*deletions{&l.expiredHolds, &l.expiredActs, &l.surplusHolds, &l.surplusActs} {
		if t.rows == 0 || uptime < t.quietUntil {
			continue
		}
		noun := t.plural
		if t.rows == 1 {
			noun = t.singular
		}
		l.printf("deleted %d %s %s (from %s to %s)", t.rows, noun, t.reason, timeText(timeOf(t.first)), timeText(timeOf(t.last)))
		t.rows, t.quietUntil = 0, l.uptime+logInterval
	}
}

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// durationText formats a duration like the keep parameter of a URL: 30d, 12h or 1h30m0s.
func durationText(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= day && d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d >= time.Hour && d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return d.String()
}

// sizeText formats a size like the size parameter of a URL, with at most one decimal.
func sizeText(bytes int64) string {
	size, units := float64(bytes)/1024, []string{"KiB", "MiB", "GiB", "TiB"}
	for size >= 1024 && len(units) > 1 {
		size, units = size/1024, units[1:]
	}
	return strings.TrimSuffix(strconv.FormatFloat(size, 'f', 1, 64), ".0") + units[0]
}
