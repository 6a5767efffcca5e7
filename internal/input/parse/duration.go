package parse

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"
)

const day = 24 * time.Hour

var (
	errNotDuration = errors.New("expected a duration such as 30s, 10m or 24h")
	errNotPositive = errors.New("must be greater than 0")
	errTooLong     = errors.New("must be less than 290 years")
	errCalendar    = errors.New("months and years vary in length; use days, such as 30d or 365d")
	errAmbiguousM  = errors.New(`"M" could mean minutes or months; use m for minutes, or days, such as 30d`)
)

// Duration parses a signed duration. It accepts everything that [time.ParseDuration] does, days of 24 hours, weeks, unit
// names ("15min", "1 hour 30 minutes") and ISO 8601 ("PT30S"). Only zero may omit the unit.
func Duration(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	unsigned, negative := cutSign(text)
	s, err := parseSpan(unsigned)
	if negative {
		return -s.total, err
	}
	return s.total, err
}

// PositiveDuration is like [Duration], but refuses zero and negative durations.
func PositiveDuration(text string) (time.Duration, error) {
	d, err := Duration(text)
	seconds, secondsErr := time.ParseDuration(strings.TrimSpace(text) + "s")
	if err == nil && d <= 0 || err != nil && secondsErr == nil && seconds <= 0 { // a unit would not make "-5" valid
		return 0, errNotPositive
	}
	return d, err
}

func cutSign(text string) (unsigned string, negative bool) {
	if rest, ok := strings.CutPrefix(text, "-"); ok {
		return rest, true
	}
	return strings.TrimPrefix(text, "+"), false
}

// A span is an unsigned duration. It tracks how much was written as whole days, which times count on the calendar.
type span struct {
	total time.Duration
	days  int
}

// addTo moves t by the span; sign is 1 or -1. Whole days keep the time of day across a daylight saving change.
func (s span) addTo(t time.Time, sign int) time.Time {
	return t.AddDate(0, 0, sign*s.days).Add(time.Duration(sign) * (s.total - time.Duration(s.days)*day))
}

// parseSpan parses a sequence of numbers with units.
func parseSpan(text string) (s span, err error) {
	if text, err = fromISO8601(text); err != nil {
		return span{}, err
	}
	if text == "0" {
		return span{}, nil
	}
	for rest := text; ; {
		var number, unit string
		number, rest = cutWhile(rest, func(r rune) bool { return r == '.' || isDigit(r) })
		unit, rest = cutWhile(rest, unicode.IsLetter)
		if unit == "" || !isDecimal(number) {
			return span{}, malformedDuration(text)
		}
		if err := s.add(number, unit); err != nil {
			return span{}, err
		}
		if rest == "" {
			return s, nil
		}
	}
}

func (s *span) add(number, unit string) error {
	symbol, factor, err := goUnit(unit)
	if err != nil {
		return err
	}
	d, err := time.ParseDuration(number + symbol) // unlike floating point, it handles fractions exactly
	if err != nil || d > (math.MaxInt64-s.total)/factor {
		return errTooLong
	}
	s.total += d * factor
	if factor > 1 {
		s.days += int(d * factor / day)
	}
	return nil
}

// goUnit expresses a unit as a multiple of one that time.ParseDuration knows.
func goUnit(name string) (symbol string, factor time.Duration, err error) {
	if name == "M" {
		return "", 0, errAmbiguousM
	}
	switch lower := strings.ToLower(name); lower {
	case "ns", "us", "µs", "μs":
		return lower, 1, nil
	case "ms", "msec", "millisecond", "milliseconds":
		return "ms", 1, nil
	case "s", "sec", "secs", "second", "seconds":
		return "s", 1, nil
	case "m", "min", "mins", "minute", "minutes":
		return "m", 1, nil
	case "h", "hr", "hrs", "hour", "hours":
		return "h", 1, nil
	case "d", "day", "days":
		return "h", 24, nil
	case "w", "wk", "wks", "week", "weeks":
		return "h", 7 * 24, nil
	case "mo", "mon", "month", "months", "y", "yr", "yrs", "year", "years":
		return "", 0, errCalendar
	}
	return "", 0, errNotDuration
}

// fromISO8601 rewrites a duration such as P1DT12H as 1d12h. It returns any other text unchanged.
func fromISO8601(text string) (string, error) {
	rest, ok := strings.CutPrefix(strings.ToLower(text), "p")
	if !ok {
		return text, nil
	}
	date, clock, _ := strings.Cut(rest, "t")
	switch {
	case strings.Trim(date, "0123456789.ymwd") != "" || strings.Trim(clock, "0123456789.hms") != "",
		strings.TrimRight(date, "0123456789.") != date, date+clock == "", !isDigit(rune((date + clock)[0])):
		return "", errNotDuration
	case strings.Contains(date, "m"):
		return "", errCalendar
	}
	return date + clock, nil
}

// malformedDuration explains why text is not a sequence of numbers with units.
func malformedDuration(text string) error {
	if len(text) < 20 && isDecimal(text) {
		return fmt.Errorf("add a unit, such as %ss or %[1]sm", text)
	}
	if whole, rest, ok := strings.Cut(text, ","); ok && isDigits(whole) && rest != "" && isDigit(rune(rest[0])) {
		return errComma
	}
	return errNotDuration
}

// cutWhile splits text after its leading runes that match, and drops the white space between the parts.
func cutWhile(text string, match func(rune) bool) (prefix, rest string) {
	rest = strings.TrimLeftFunc(text, match)
	return text[:len(text)-len(rest)], strings.TrimLeftFunc(rest, unicode.IsSpace)
}

// FormatDuration formats d exactly, without trailing zero units: "2h" instead of "2h0m0s". [Duration] reverses it.
func FormatDuration(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
