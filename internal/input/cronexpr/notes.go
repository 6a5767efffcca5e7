package cronexpr

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Notes describes the ways in which a valid expression without a time zone may surprise its author. Other schedulers
// behave in the same ways, so the expression may well be intended. Each note reads as a predicate of the schedule.
func Notes(fields []string) (notes []string) {
	typed := fields
	fields, err := Normalize(typed)
	if err != nil || len(fields) == 1 {
		return nil
	}
	for _, note := range []string{secondsNote(fields), weekdayNumbersNote(typed)} {
		if note != "" {
			notes = append(notes, note)
		}
	}
	for i, f := range layout(fields) {
		s, err := f.parse(fields[i])
		if err != nil || s.first != f.min || s.last != f.max || s.step == 1 {
			continue
		}
		if f.size()%s.step != 0 || f.name == day.name {
			notes = append(notes, fmt.Sprintf("has uneven intervals, because %s matches only %s as the %s%s",
				fields[i], join(f.values(fields[i])), f.name, f.interval(s.step)))
		}
	}
	days, months, weekdays := fields[len(fields)-3], fields[len(fields)-2], fields[len(fields)-1]
	if note := dayFieldsNote(days, weekdays); note != "" {
		return append(notes, note)
	}
	if short := monthsWithout(day.values(days)[0], month.values(months)); short != nil {
		notes = append(notes, fmt.Sprintf("never runs in %s, because there is no day %s", strings.Join(short, ", "), days))
	}
	return notes
}

// dayFieldsNote describes how two restricted day fields combine. Both crontab(5) and the cron library require both to
// match if one is a wildcard, and otherwise either. To crontab, however, a wildcard is any field that starts with "*".
func dayFieldsNote(days, weekdays string) string {
	if isWildcard(days) || isWildcard(weekdays) {
		return ""
	}
	note := fmt.Sprintf("runs when either the day of the month (%s) or the day of the week (%s) matches", days, weekdays)
	if days[0] == '*' || weekdays[0] == '*' {
		return note + ", as in Kubernetes; crontab would require both"
	}
	return note + ", not only when both do"
}

// weekdayNumbersNote describes numbered weekdays in an expression that is valid in both Quartz, where Sunday is 1, and
// Spring, where Monday is. It returns "" for others.
func weekdayNumbersNote(fields []string) string {
	if len(fields) != 6 || fields[3] != "?" || nameWeekdays(fields[5], 1) == fields[5] {
		return ""
	}
	return fmt.Sprintf("runs on %s, because day 1 is Monday; if it comes from Quartz, where day 1 is Sunday, use %s",
		nameWeekdays(fields[5], 0), quote(append(slices.Clone(fields[:5]), nameWeekdays(fields[5], 1))))
}

// secondsNote describes six fields that also read as five fields followed by a year. It returns "" for others.
func secondsNote(fields []string) string {
	if len(fields) != 6 || fields[2] != "*" || fields[5] != "*" {
		return ""
	}
	s, secondErr := second.value(fields[0])
	m, hourErr := hour.value(fields[1])
	if _, err := Normalize(fields[:5]); err != nil || secondErr != nil || hourErr != nil || s+m == 0 {
		return ""
	}
	return fmt.Sprintf("runs every hour, because the first of six fields is the second; to run at %02d:%02d, use %s", m, s, quote(fields[:5]))
}

// monthsWithout returns the names of the months that never have the given day.
func monthsWithout(dayOfMonth int, months []int) (names []string) {
	const leapYear = 2000
	for _, m := range months {
		if time.Date(leapYear, time.Month(m), dayOfMonth, 0, 0, 0, 0, time.UTC).Day() != dayOfMonth {
			names = append(names, time.Month(m).String())
		}
	}
	return names
}

// EveryHour reports whether a valid expression without a time zone matches the same minutes of every hour.
func EveryHour(fields []string) bool {
	if len(fields) < 5 {
		return slices.Equal(fields, []string{"@hourly"})
	}
	return !slices.ContainsFunc(fields[len(fields)-4:], func(text string) bool { return !isWildcard(text) })
}
