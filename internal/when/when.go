// Package when parses and formats human-friendly times and durations.
package when

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// timeLayouts are the accepted formats of an absolute time.
var timeLayouts = []string{
	time.DateOnly, "2006-01-02 15:04", time.DateTime, "2006-01-02T15:04", "2006-01-02T15:04:05", "2006-01-02T15:04:05Z07:00",
	"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05 Z07:00",
}

// durationPattern splits a duration such as 1w2d12h into weeks, days and the remainder.
var durationPattern = regexp.MustCompile(`^(?:(\d{1,4})w)?(?:(\d{1,5})d)?(.*)$`)

// Parse parses a duration before now ("7d", "90m"), a date with an optional time, "now", "today" or "yesterday". A day
// without a time means midnight. A time without a zone is in now's location.
func Parse(text string, now time.Time) (time.Time, error) {
	text = strings.TrimSpace(text)
	midnight := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, now.Location())
	switch strings.ToLower(text) {
	case "now":
		return now, nil
	case "today":
		return midnight, nil
	case "yesterday":
		return midnight.AddDate(0, 0, -1), nil
	}
	if t, ok := parseAgo(text, now); ok {
		return t, nil
	}
	for _, layout := range timeLayouts {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf(`%q is not a valid time: use a value such as 7d, 90m, yesterday, 2026-12-01 or "2026-12-01 03:00"`, text)
}

// parseAgo returns the time that lies the given duration before now. Days are calendar days, so "1d" keeps the hour.
func parseAgo(text string, now time.Time) (time.Time, bool) {
	days, rest, ok := splitDays(strings.TrimSuffix(text, " ago"))
	return now.AddDate(0, 0, -days).Add(-rest), ok
}

// ParseDuration parses a positive Go duration with optional leading weeks and days, such as 30d. A day is 24 hours.
func ParseDuration(text string) (d time.Duration, ok bool) {
	days, rest, ok := splitDays(text)
	d = time.Duration(days)*24*time.Hour + rest
	return d, ok && d > 0
}

// FormatDuration formats d without trailing zero units, such as "2h" instead of "2h0m0s". ParseDuration accepts it.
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

// splitDays parses a non-negative duration into whole days and the remainder.
func splitDays(text string) (days int, rest time.Duration, ok bool) {
	parts := durationPattern.FindStringSubmatch(text)
	if parts == nil || parts[0] == "" {
		return 0, 0, false
	}
	weeks, _ := strconv.Atoi(parts[1]) // 0 if absent
	days, _ = strconv.Atoi(parts[2])
	days += 7 * weeks
	if parts[3] == "" {
		return days, 0, true
	}
	rest, err := time.ParseDuration(parts[3])
	return days, rest, err == nil && rest >= 0 && parts[3][0] != '+'
}
