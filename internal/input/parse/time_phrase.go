package parse

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

var (
	errTimeRange = errors.New("specify one time, not a range; write a UTC offset as in 09:00-1000")
	errWhichWeek = errors.New(`"next", "this" and "last" are ambiguous; use a weekday alone, or a date`)
	errMidnight  = errors.New(`"midnight" could be either end of a day; use 00:00 for the start`)
)

var (
	dottedMeridiem = lazyregexp.New(`(\d ?[ap])\. ?m\b\.?`)
	noon           = lazyregexp.New(`\b(?:12 )?noon\b`)
	preposition    = lazyregexp.New(`(^| )(?:at|on) `)
	dayLast        = lazyregexp.New(`^((?:` + clockForms + `)(?: ?[^ ,]+)??),? (` + dayForms + `)( .+)?$`)
	relativeWeek   = lazyregexp.New(`\b(?:next|this|last)\b`)

	// hourRange captures the day, the start, the separator and the end of a range such as "monday 9-5pm".
	hourRange = lazyregexp.New(`^(?:(` + dayForms + `) )?(` + clockForms + `|\d\d?)( ?(?:-|–|—|\.\.|to|until) ?)(` + clockForms + `|\d\d?)(?: [a-z]+)?$`)
	// westernOffset matches the digits of the negative UTC offsets that exist.
	westernOffset = lazyregexp.New(`^(?:(?:0\d|1[012])(?::00)?|0[2349]:30)$`)
)

// normalizeCalendar rewrites a phrase such as "9 A.M. on Monday" for calendarPattern, as "monday 9 am".
func normalizeCalendar(text string) string {
	text = strings.ToLower(strings.Join(strings.Fields(text), " "))
	text = dottedMeridiem().ReplaceAllString(text, "${1}m")
	text = noon().ReplaceAllString(text, "12pm")
	text = preposition().ReplaceAllString(text, "$1")
	return dayLast().ReplaceAllString(text, "$2 $1$3")
}

// checkAmbiguity refuses a normalized phrase that does not identify one time.
func checkAmbiguity(text string) error {
	switch {
	case relativeWeek().MatchString(text):
		return errWhichWeek
	case strings.Contains(text, "midnight"):
		return errMidnight
	}
	parts := hourRange().FindStringSubmatch(text)
	if parts == nil {
		return nil
	}
	day, start, separator, end := parts[1], parts[2], parts[3], parts[4]
	switch {
	case isDigits(start) && isDigits(end): // may also be a month and a day
		return errNotTime
	case strings.TrimPrefix(separator, " ") != "-" || !westernOffset().MatchString(end):
		return errTimeRange
	case day != "" && isDigit(rune(day[0])), !MayBeTimeRange(text): // programs print these forms with an offset
		return nil
	case fmt.Sprintf("%05s", start) < end:
		return errTimeRange
	}
	return nil
}

// MayBeTimeRange reports whether the UTC offset of a valid time could be meant as the end of a range, as in "22:00-06:00".
func MayBeTimeRange(text string) bool {
	parts := hourRange().FindStringSubmatch(normalizeCalendar(text))
	return parts != nil && parts[3] == "-" && strings.Count(parts[2], ":") == 1 && strings.Contains(parts[4], ":")
}
