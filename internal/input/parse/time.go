package parse

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

var (
	errNotPast    = errors.New(`use a value such as 7d, 90m, yesterday, 2026-12-01 or "2026-12-01 03:00"`)
	errNotFuture  = errors.New(`use a value such as 15:30, 90m, "monday 08:00", "2026-03-01 15:30" or 2026-03-01T15:30:00Z`)
	errNoSuchDay  = errors.New("there is no such date; the order is year, month, day")
	errNoSuchHour = errors.New("there is no such time of day")
	errSkipped    = errors.New("that time does not exist, because daylight saving time skips it")
	errZone       = errors.New("write the time zone as Z, UTC or an offset, such as +01:00")
	errNotTime    = errors.New("not a time") // replaced by errNotPast or errNotFuture
)

// Time parses a time that usually lies in the past:
//
//   - "now", or a duration before now, such as "7d" or "2 hours ago"
//   - a day: "today", "yesterday", "tomorrow" or "2026-12-01", which means midnight at its start
//   - a day and a time of day, such as "2026-12-01T03:00Z", "yesterday 3pm" or "9 a.m. tomorrow"
//   - a time of day or a weekday, such as "monday" or "mon 08:00", which means its latest occurrence
//   - Unix time in seconds, such as "@1796094000"
//
// A time without a zone is in now's location.
func Time(text string, now time.Time) (time.Time, error) {
	t, _, err := parseTime(text, now, past)
	return t, err
}

// End parses the exclusive end of a period. It is like [Time], except that a time of day is today's, and a day without a
// time is included in the period. "today" still means its start, so that the period from "yesterday" until "today" is
// one day long.
func End(text string, now time.Time) (time.Time, error) {
	if IsTimeOfDay(text) {
		text = "today " + text
	}
	t, wholeDay, err := parseTime(text, now, past)
	if wholeDay && !strings.EqualFold(strings.TrimSpace(text), "today") {
		year, month, day := t.Date()
		t = time.Date(year, month, day+1, 0, 0, 0, 0, t.Location())
	}
	if last := time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC); t.After(last) || t.Year() > 9999 { // RFC 3339 has no later year
		t = last
	}
	return t, err
}

// IsTimeOfDay reports whether text has the form of a time of day without a date.
func IsTimeOfDay(text string) bool {
	parts := calendarPattern().FindStringSubmatch(normalizeCalendar(text))
	return parts != nil && parts[1] == "" && parts[3] != ""
}

// Deadline is like [Time], except that a duration counts forward from now, and a time of day or a weekday means its next
// occurrence. It refuses a day without a time, which could mean either end of that day. The result may be in the past.
func Deadline(text string, now time.Time) (time.Time, error) {
	t, wholeDay, err := parseTime(text, now, future)
	if wholeDay {
		return time.Time{}, errors.New(`add a time of day, as in "` + t.Format(time.DateOnly) + ` 08:00"`)
	}
	return t, err
}

// The directions in which a relative time counts from now.
const past, future = -1, 1

func parseTime(text string, now time.Time, direction int) (t time.Time, wholeDay bool, err error) {
	text = strings.Join(strings.Fields(text), " ")
	if t, err = parseRelative(text, now, direction); errors.Is(err, errNotTime) {
		t, wholeDay, err = parseCalendar(normalizeCalendar(text), now, direction)
	}
	switch {
	case !errors.Is(err, errNotTime):
		return t, wholeDay, err
	case direction == past:
		return time.Time{}, false, errNotPast
	}
	return time.Time{}, false, errNotFuture
}

// parseRelative parses "now", a duration or a Unix time.
func parseRelative(text string, now time.Time, direction int) (time.Time, error) {
	if strings.EqualFold(text, "now") {
		return now, nil
	}
	// The length limit refuses milliseconds, which would be read as a time in the distant future.
	if digits, ok := strings.CutPrefix(text, "@"); ok && isDigits(digits) && len(digits) <= 10 {
		seconds, _ := strconv.ParseInt(digits, 10, 64)
		return time.Unix(seconds, 0).In(now.Location()), nil
	}
	if rest, ok := strings.CutSuffix(text, " ago"); ok {
		text, direction = rest, past
	} else if rest, ok := strings.CutPrefix(text, "-"); ok {
		text, direction = rest, past
	} else if direction == future {
		text = strings.TrimPrefix(strings.TrimPrefix(text, "in "), "+")
	}
	s, err := parseSpan(text)
	switch {
	case err == nil:
		return s.addTo(now, direction), nil
	case errors.Is(err, errCalendar), errors.Is(err, errAmbiguousM):
		return time.Time{}, err
	}
	return time.Time{}, errNotTime
}

// weekdays matches the name of a day of the week, or an abbreviation. The first three letters identify it.
const weekdays = `(?:monday|tuesday|wednesday|thursday|friday|saturday|sunday|mon|tues?|wed|thu(?:rs?)?|fri|sat|sun),?`

// The patterns for a day and for a time of day.
const (
	dayForms   = `today|yesterday|tomorrow|` + weekdays + `|\d{4}[-/]\d\d?[-/]\d\d?`
	clockForms = `\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?(?: ?[ap]m)?|\d\d? ?[ap]m`
)

// calendarPattern matches an optional day, and an optional time of day with the zone that follows it.
var calendarPattern = lazyregexp.New(`^(?:(` + dayForms + `)(?:$|([t ])))?` +
	`(?:(` + clockForms + `)( \d\d:\d\d| ?[-+a-z].*)?)?$`)

// parseCalendar parses a day, a time of day, or both. text comes from normalizeCalendar.
func parseCalendar(text string, now time.Time, direction int) (t time.Time, wholeDay bool, err error) {
	if err := checkAmbiguity(text); err != nil {
		return t, false, err
	}
	parts := calendarPattern().FindStringSubmatch(text)
	if parts == nil || text == "" {
		return t, false, errNotTime
	}
	dayText, separator, clockText, zoneText := parts[1], parts[2], parts[3], strings.TrimSpace(parts[4])
	if separator == "t" && zoneText != "" && isDigit(rune(zoneText[0])) { // a query string turns an offset's "+" into a space
		zoneText = "+" + zoneText
	}
	zone, err := parseZone(zoneText, now.Location())
	if err != nil {
		return t, false, err
	}
	date, period, err := parseDay(dayText, now.In(zone))
	if err != nil {
		return t, false, err
	}
	clock, err := parseClock(clockText)
	if err != nil {
		return t, false, err
	}
	on := func(days int) time.Time {
		return time.Date(date.Year(), date.Month(), date.Day()+days, clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), zone)
	}
	if t = on(0); t.After(now) != (direction == future) {
		t = on(direction * period)
	}
	if clockText != "" && (t.Hour() != clock.Hour() || t.Minute() != clock.Minute()) {
		return time.Time{}, false, errSkipped
	}
	return t, clockText == "", nil
}

// parseDay returns a time on the named day, which is today if text is empty, and in the current week for a weekday.
// period is the number of days after which such a day recurs, or 0.
func parseDay(text string, now time.Time) (t time.Time, period int, err error) {
	day := func(offset int) time.Time {
		return time.Date(now.Year(), now.Month(), now.Day()+offset, 0, 0, 0, 0, time.UTC)
	}
	if text == "" {
		return day(0), 1, nil
	}
	if offset, ok := map[string]int{"today": 0, "yesterday": -1, "tomorrow": 1}[text]; ok {
		return day(offset), 0, nil
	}
	for weekday := range time.Weekday(7) {
		if strings.EqualFold(text[:3], weekday.String()[:3]) {
			return day(int(weekday - now.Weekday())), 7, nil
		}
	}
	if t, err = time.Parse("2006-1-2", strings.ReplaceAll(text, "/", "-")); err != nil {
		return t, 0, errNoSuchDay
	}
	return t, 0, nil
}

// parseClock returns a time with the given time of day, or midnight if text is empty.
func parseClock(text string) (time.Time, error) {
	for _, layout := range []string{"", "15:04:05", "15:04", "3:04:05pm", "3:04pm", "3pm"} {
		if t, err := time.Parse(layout, strings.ReplaceAll(text, " ", "")); err == nil {
			return t, nil
		}
	}
	return time.Time{}, errNoSuchHour
}

// zoneLike matches text that is probably meant as a time zone, such as "+1", "05:00", "cest", "utc+2" or "europe/paris".
var zoneLike = lazyregexp.New(`^(?:[-+\d]|(?:[a-z]{1,3}t|utc|msk|eastern|central|mountain|pacific)\b|[a-z]+/[a-z])`)

// parseZone parses UTC or an offset. It refuses other abbreviations, because CST, for example, names three zones.
func parseZone(text string, fallback *time.Location) (*time.Location, error) {
	switch text {
	case "":
		return fallback, nil
	case "z", "utc", "gmt":
		return time.UTC, nil
	}
	offset, name, _ := strings.Cut(text, " ") // Go prints both, as in "+0100 CET"
	for _, layout := range []string{"-07:00", "-0700", "-07"} {
		if t, err := time.Parse(layout, offset); err == nil && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz") == "" {
			_, seconds := t.Zone()
			return time.FixedZone("", seconds), nil
		}
	}
	if !zoneLike().MatchString(text) {
		return nil, errNotTime
	}
	return nil, errZone
}
