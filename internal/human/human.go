// Package human formats durations, times, counts and untrusted text for people to read.
package human

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/termtext"
)

// Common limits for [Escape] and [Clip], in characters.
const (
	Short = 80   // for a table cell
	Long  = 1000 // for a tooltip, or for text that stands alone
)

// Escape makes untrusted text safe to display and clips it to limit characters. Its cost depends on the limit, not on
// the length of the text.
func Escape[T ~string | ~[]byte](raw T, limit int) string {
	needed := utf8.UTFMax * (limit + 1) // escaping never reduces the number of characters
	return Clip(termtext.Escape(string(raw[:min(len(raw), needed)])), limit)
}

// Clip shortens text to limit characters, the last of which is an ellipsis.
func Clip(text string, limit int) string {
	if utf8.RuneCountInString(text) <= limit {
		return text
	}
	n := 0
	for i := range text {
		if n++; n == limit {
			return text[:i] + "…"
		}
	}
	return text
}

// Capitalize converts the first letter of text, which must be ASCII, to upper case.
func Capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// Plural returns n followed by the singular or the plural form, such as "1 item" or "2 items".
func Plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// Number formats a non-negative number compactly, such as "0.3", "42" or "12.3 k".
func Number(n float64) string {
	switch {
	case n == 0:
		return "0"
	case n < 9.995:
		return strconv.FormatFloat(n, 'f', 1, 64)
	case n < 9_999.5:
		return strconv.FormatFloat(n, 'f', 0, 64)
	case n < 9_999_500:
		return strconv.FormatFloat(n/1e3, 'f', 1, 64) + " k"
	}
	return strconv.FormatFloat(n/1e6, 'f', 1, 64) + " M"
}

// Duration formats d with three digits or two units, such as "4.21 ms" or "3m 04s". It rounds down, and treats a
// negative duration as zero.
func Duration(d time.Duration) string {
	d = max(d, 0)
	switch {
	case d < time.Second:
		return threeDigits(float64(d)/float64(time.Millisecond)) + " ms"
	case d < time.Minute:
		return threeDigits(d.Seconds()) + " s"
	case d < time.Hour:
		return fmt.Sprintf("%dm %02ds", d/time.Minute, d%time.Minute/time.Second)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh %02dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%dd %02dh", d/(24*time.Hour), d%(24*time.Hour)/time.Hour)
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
