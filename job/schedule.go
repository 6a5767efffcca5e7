package job

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/lockctl/lockctl/internal/input/cronexpr"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

const (
	minEvery = time.Second
	maxEvery = 366 * 24 * time.Hour

	// horizon is how far ahead to search for a tick. The cron library also stops after five years.
	horizon = 5 * 366 * 24 * time.Hour

	everyPrefix  = "@every "
	zonePrefix   = "CRON_TZ="
	zonePrefixTZ = "TZ="
)

// A schedule determines a job's ticks. They depend only on the time, so all processes agree on them.
type schedule struct {
	text string // the stored form, which parseSchedule accepts

	every time.Duration // the interval between ticks; 0 for a cron expression

	spec       cron.SpecSchedule
	loc        *time.Location
	fixedHours bool // the expression matches only some hours
}

// newSchedule returns the schedule that the options specify.
func newSchedule(o Options) (schedule, error) {
	switch {
	case o.Every != 0 && o.Cron != "":
		return schedule{}, invalid("Cron", "cannot be combined with Every")
	case o.Every == 0 && o.Cron == "":
		return schedule{}, invalid("Every", "or Cron is required")
	case o.Every != 0 && o.Location != nil:
		return schedule{}, invalid("Location", "cannot be combined with Every, because an interval has no time zone")
	case o.Every != 0:
		return everySchedule("Every", o.Every)
	case len(o.Cron) > maxTextLen: // the stored text can be longer, because it includes the time zone
		return schedule{}, invalid("Cron", fmt.Sprintf("is longer than %d bytes", maxTextLen))
	}
	return cronSchedule(o.Cron, o.Location, cronexpr.Normalize)
}

// parseSchedule parses the stored form of a schedule. It accepts expressions that newSchedule rejects as misleading,
// because an older version may have stored them.
func parseSchedule(text string) (schedule, error) {
	if len(text) > 2*maxTextLen { // allow for the time zone prefix
		return schedule{}, invalid("Cron", fmt.Sprintf("is longer than %d bytes", 2*maxTextLen))
	}
	return cronSchedule(text, nil, checkStoredFields)
}

func everySchedule(field string, every time.Duration) (schedule, error) {
	if every < minEvery || every > maxEvery {
		return schedule{}, invalid(field, fmt.Sprintf("is %v; must be between %v and 366 days", every, minEvery))
	}
	return schedule{text: everyPrefix + every.String(), every: every}, nil
}

// cronSchedule parses a cron expression. It handles the time zone and "@every" itself, because the cron library panics
// on a time zone without an expression and defines "@every" differently. normalize prepares the remaining fields for
// the library.
func cronSchedule(expression string, loc *time.Location, normalize func(fields []string) ([]string, error)) (schedule, error) {
	fields := strings.Fields(expression)
	zone := ""
	if len(fields) > 0 {
		name, ok := strings.CutPrefix(fields[0], zonePrefix)
		if !ok {
			name, ok = strings.CutPrefix(fields[0], zonePrefixTZ)
		}
		if ok {
			zone, fields = name, fields[1:]
			if loc != nil {
				return schedule{}, invalid("Location", "cannot be combined with a time zone in the cron expression; remove one of them")
			}
			if name == "" {
				return schedule{}, invalid("Cron", "has an empty time zone")
			}
			if strings.ContainsAny(name, cronexpr.Quotes) {
				return schedule{}, invalid("Cron", "has quotes around its time zone; remove them, as in CRON_TZ=Europe/Berlin")
			}
		}
	}
	if len(fields) > 0 && fields[0]+" " == everyPrefix {
		every, err := parse.Duration(strings.Join(fields[1:], " "))
		switch {
		case err != nil:
			return schedule{}, invalid("Cron", fmt.Sprintf("%q: %v", expression, err))
		case zone != "" || loc != nil:
			return schedule{}, invalid("Cron", "cannot combine a time zone with an @every interval")
		}
		return everySchedule("Cron", every)
	}
	loc, err := location(zone, loc)
	if err != nil {
		return schedule{}, err
	}
	if fields, err = normalize(fields); err != nil {
		return schedule{}, invalid("Cron", fmt.Sprintf("%q: %v", expression, err))
	}
	parser := cron.NewParser(cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor)
	parsed, err := parser.Parse(strings.Join(fields, " "))
	spec, ok := parsed.(*cron.SpecSchedule)
	if err != nil || !ok {
		return schedule{}, invalid("Cron", fmt.Sprintf("%q: %v", expression, err))
	}
	const allHours = 1<<24 - 1
	s := schedule{
		text: zonePrefix + loc.String() + " " + strings.Join(fields, " "),
		spec: *spec, loc: loc, fixedHours: spec.Hour&allHours != allHours,
	}
	switch {
	case len(s.text) > 2*maxTextLen: // normalize can lengthen the fields
		return schedule{}, invalid("Cron", "is too long")
	case s.next(time.Unix(0, 0)).IsZero():
		return schedule{}, invalid("Cron", fmt.Sprintf("%q never matches any date", expression))
	}
	return s, nil
}

// location returns a schedule's time zone, given the name in its expression and Options.Location.
func location(name string, loc *time.Location) (*time.Location, error) {
	switch {
	case name == "" && loc == nil:
		return time.UTC, nil
	case loc == nil && name != "Local": // not time.Local.String(), which is $TZ, or "UTC" on a machine without a time zone
		loc, err := time.LoadLocation(name)
		if err != nil {
			return nil, invalid("Cron", fmt.Sprintf("has an invalid time zone %q: %v", name, err))
		}
		return loc, nil
	case loc == nil || loc == time.Local:
		return nil, invalid("Location", "cannot be the local time zone, which can differ between machines; use a name such as Europe/Berlin")
	}
	known, err := time.LoadLocation(loc.String())
	if err != nil || loc.String() == "" {
		return nil, invalid("Location", fmt.Sprintf("is %q, which is not in the time zone database", loc))
	}
	return known, nil
}

// checkStoredFields rejects a second time zone, on which the cron library can panic, and an empty list, for which it
// searches five years second by second. It returns the fields unchanged.
func checkStoredFields(fields []string) ([]string, error) {
	for _, field := range fields {
		switch {
		case strings.Contains(field, zonePrefixTZ):
			return nil, errors.New("more than one time zone")
		case strings.Trim(field, ",") == "":
			return nil, errors.New("empty list")
		}
	}
	return fields, nil
}

// next returns the first tick after the given time, or zero if there is none within five years.
func (s schedule) next(after time.Time) time.Time {
	if s.every == 0 {
		return s.nextCron(after)
	}
	at, every := after.UnixNano(), s.every.Nanoseconds()
	n := at / every
	if at%every < 0 {
		n--
	}
	return time.Unix(0, (n+1)*every).UTC()
}

// nextCron returns the next tick of a cron expression. It calls the cron library only with fixed-offset zones, and
// handles daylight saving transitions itself. If the expression specifies hours, a tick in a skipped hour uses the
// offset from before the transition, and a tick in a repeated hour occurs once. An expression that matches every hour
// follows elapsed time.
func (s schedule) nextCron(after time.Time) time.Time {
	cursor := after.In(s.loc)
	if begin, _ := zoneBounds(cursor); !begin.IsZero() {
		cursor = begin.Add(-1) // ticks that the last transition shifted may still be ahead
	}
	var best time.Time
	for limit := after.Add(horizon); cursor.Before(limit); {
		from, until := s.span(cursor)
		_, offset := cursor.Zone()
		spec := s.spec
		spec.Location = time.FixedZone("", offset)
		if from.Before(after) {
			from = after
		}
		tick := spec.Next(from)
		if !tick.IsZero() && (until.IsZero() || tick.Before(until)) && (best.IsZero() || tick.Before(best)) {
			best = tick
		}
		_, end := zoneBounds(cursor)
		if end.IsZero() || !best.IsZero() && best.Before(end) {
			break
		}
		cursor = end
	}
	if best.IsZero() {
		return best
	}
	return best.UTC()
}

// span returns the open interval in which ticks use the UTC offset that is in effect at t. until is zero if the
// interval never ends.
func (s schedule) span(t time.Time) (from, until time.Time) {
	_, offset := t.Zone()
	begin, end := zoneBounds(t)
	if !begin.IsZero() {
		from = begin.Add(-1)
		if _, before := from.Zone(); s.fixedHours && offset < before {
			from = from.Add(time.Duration(before-offset) * time.Second)
		}
	}
	if !end.IsZero() {
		until = end
		if _, after := end.Zone(); s.fixedHours && after > offset {
			until = end.Add(time.Duration(after-offset) * time.Second)
		}
	}
	return from, until
}

// zoneBounds is like [time.Time.ZoneBounds], but a nonzero end is always after t. Beyond a zone's last listed transition,
// the standard library ends each year's last period after 365 days, which is a day early in a leap year.
func zoneBounds(t time.Time) (begin, end time.Time) {
	begin, end = t.ZoneBounds()
	if !end.IsZero() && !end.After(t) {
		end = end.Add(24 * time.Hour)
	}
	return begin, end
}

// recent returns the ticks in (after, now], in order. If there are more than limit, it returns the latest ones.
func (s schedule) recent(after, now time.Time, limit int) []time.Time {
	for window := time.Second; ; window *= 2 {
		from := now.Add(-window)
		all := !from.After(after) || window > horizon
		if all {
			from = after
		}
		var ticks []time.Time
		for t := s.next(from); !t.IsZero() && !t.After(now); t = s.next(t) {
			ticks = append(ticks, t)
		}
		if all || len(ticks) >= limit {
			return slices.Clip(ticks[max(0, len(ticks)-limit):])
		}
	}
}

func invalid(field, problem string) error {
	return &recipes.InvalidError{Field: "Options." + field, Problem: problem}
}
