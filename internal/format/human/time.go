package human

import (
	"fmt"
	"math"
	"time"
)

// Duration formats d with three digits or two units, such as "4.21 ms" or "3m 04s". It rounds down, and treats a
// negative duration as zero.
func Duration(d time.Duration) string {
	d = max(d, 0)
	switch {
	case d < time.Second:
		return threeDigits(float64(d)/float64(time.Millisecond)) + " ms"
	case d < time.Minute:
		return threeDigits(d.Seconds()) + " s"
	}
	return twoUnits(d, " ")
}

// Compact formats d without spaces, in whole seconds or with its two largest units, such as "4m03s". It rounds down,
// and treats a negative duration as zero.
func Compact(d time.Duration) string {
	if d < time.Minute {
		return fmt.Sprintf("%ds", max(d, 0)/time.Second)
	}
	return twoUnits(d, "")
}

// CompactPrecise is like [Compact], but has subsecond precision below 10 seconds.
func CompactPrecise(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return Compact(d)
	case d >= time.Second:
		return fmt.Sprintf("%.1fs", d.Truncate(100*time.Millisecond).Seconds())
	}
	return fmt.Sprintf("%dms", d/time.Millisecond)
}

// twoUnits formats a duration of at least a minute.
func twoUnits(d time.Duration, separator string) string {
	const day = 24 * time.Hour
	switch {
	case d < time.Hour:
		return fmt.Sprintf("%dm%s%02ds", d/time.Minute, separator, d%time.Minute/time.Second)
	case d < day:
		return fmt.Sprintf("%dh%s%02dm", d/time.Hour, separator, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%dd%s%02dh", d/day, separator, d%day/time.Hour)
}

func threeDigits(x float64) string {
	decimals := 0
	switch {
	case x < 10:
		decimals = 2
	case x < 100:
		decimals = 1
	}
	scale := math.Pow(10, float64(decimals))
	return fmt.Sprintf("%.*f", decimals, math.Floor(x*scale)/scale)
}

// Timestamp formats a recent time in UTC, such as "1 Mar 12:00:00". The zero time is "unknown".
func Timestamp(t time.Time) string { return formatUTC(t, "2 Jan 15:04:05") }

// DateTime formats a time in UTC with its year, such as "2026-03-01 12:00:00". The zero time is "unknown".
func DateTime(t time.Time) string { return formatUTC(t, time.DateTime) }

func formatUTC(t time.Time, layout string) string {
	if t.IsZero() {
		return "unknown"
	}
	return t.UTC().Format(layout)
}
