// Package when reads moments and durations as people write them.
package when

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// timeLayouts are how people write a moment, in their own time zone unless they name one.
var timeLayouts = []string{
	time.DateOnly, "2006-01-02 15:04", time.DateTime, "2006-01-02T15:04", "2006-01-02T15:04:05", "2006-01-02T15:04:05Z07:00",
	"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05 Z07:00",
}

// days are whole days and weeks in front of what else a duration has, such as 1w2d12h.
var days = regexp.MustCompile(`^(?:(\d{1,4})w)?(?:(\d{1,5})d)?(.*)$`)

// Parse returns the moment that a person means: so long before now ("7d", "90m"), a date with or without a time, "today"
// or "yesterday". A day begins at midnight. What names no time zone is in that of now.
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
	if t, ok := ago(text, now); ok {
		return t, nil
	}
	for _, layout := range timeLayouts {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf(`%q is not a valid time: use a value such as 7d, 90m, yesterday, 2026-12-01 or "2026-12-01 03:00"`, text)
}

// ago reads a duration. Its days are of the calendar: a day ago it was the same hour.
func ago(text string, now time.Time) (time.Time, bool) {
	days, rest, ok := split(strings.TrimSuffix(text, " ago"))
	return now.AddDate(0, 0, -days).Add(-rest), ok
}

// Duration reads a positive duration as Go writes them, which may have days and weeks of 24 hours in front, such as
// 30d.
func Duration(text string) (d time.Duration, ok bool) {
	days, rest, ok := split(text)
	d = time.Duration(days)*24*time.Hour + rest
	return d, ok && d > 0
}

// Text is a duration as people write it, "2h" and not "2h0m0s", and as Duration reads it.
func Text(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// split reads a duration that is not negative, as its days and what is left.
func split(text string) (whole int, rest time.Duration, ok bool) {
	parts := days.FindStringSubmatch(text)
	if parts == nil || parts[0] == "" {
		return 0, 0, false
	}
	weeks, _ := strconv.Atoi(parts[1]) // "" is for none
	whole, _ = strconv.Atoi(parts[2])
	whole += 7 * weeks
	if parts[3] == "" {
		return whole, 0, true
	}
	rest, err := time.ParseDuration(parts[3])
	return whole, rest, err == nil && rest >= 0 && parts[3][0] != '+'
}
